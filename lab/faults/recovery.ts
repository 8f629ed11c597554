/**
 * Waits for the end of a disturbed move, as those outside see it: the service answers, the ledger
 * says who owns the VM, Temporal says how it ended, and nothing is left behind.
 */
import type { MigrationId } from '../../contracts/identity.ts';
import type { MigrationOutcome } from '../../contracts/migration.ts';
import { migrationOutcome } from '../../client/temporal/migration.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { pollUntil } from '../../lib/poll.ts';
import { probeMsMax } from '../client/probe.ts';
import type { WitnessStatus } from '../client/witness-line.ts';
import { movedOn } from './going-on.ts';
import type { CampaignGuest } from './guests.ts';
import type { Cluster } from './inject/inject-fault.ts';
import { remainsOn, twiceOn } from './traces.ts';
import { within } from './waiting.ts';

/** From the fault's end until the move has to be over and the guest to answer, ms. */
export const recoveryMsMax = 90_000;
/** A sweep of a runner looks every 3 s; what nobody attends any more ends after 30 s. */
const cleanMsMax = 45_000;
const [clientMsMax, answerMsMax] = [5_000, 15_000];

/** What came after the fault; times in ms from its end. */
export interface Recovery {
  /** Null: the guest does not answer in the end. */
  readonly status: WitnessStatus | null;
  readonly recoveredMs: number | null;
  readonly endedMs: number | null;
  /** Until who watches it saw the move go on, or that it was over. */
  readonly goesOnMs: number | null;
  readonly owner: string | null;
  readonly told: string;
  /** Where Temporal's words differ from what is seen; null: nowhere. */
  readonly contradiction: string | null;
  readonly orphans: readonly string[];
}

interface Order {
  readonly cluster: Cluster;
  readonly guest: CampaignGuest;
  readonly migration: MigrationId;
  readonly bootIdBefore: string;
  readonly faultEndMs: number;
  /** Where the move was when the fault came (going-on.ts). */
  readonly place: string | null;
}

export const wordsOf = (outcome: MigrationOutcome | null): string => {
  if (outcome === null) return 'still open';
  const reboot = outcome.wasRebooted === true ? ', rebooted' : '';
  if (outcome.kind !== 'failed') return `${outcome.kind}${reboot}`;
  const undone = outcome.compensationFailures.map(({ code }) => code).join(', ');
  return `failed: ${outcome.failure.code}${reboot}${undone && `, not undone: ${undone}`}`;
};

/** Asked again while Temporal is away. */
async function outcomeOf({ cluster, migration }: Order, msMax: number,
): Promise<MigrationOutcome | null> {
  const end = performance.now() + msMax;
  return await pollUntil(
    () => within(migrationOutcome(cluster.client, migration), end - performance.now()),
    { timeoutMs: msMax });
}

/** Follows the move to its end, at most 90 s from the fault's end. */
export async function recover(order: Order): Promise<Recovery> {
  const { cluster, guest, faultEndMs } = order;
  const leftMs = (): number => Math.max(0, faultEndMs + recoveryMsMax - performance.now());
  const sinceMs = (): number => Math.round(performance.now() - faultEndMs);
  const probe = (): Promise<WitnessStatus | null> => within(guest.outside.probe(), clientMsMax);
  const ended = async (): Promise<[MigrationOutcome | null, VmEntry | null, number | null]> => {
    const outcome = await outcomeOf(order, leftMs());
    // Afterwards: before the move is reserved the entry looks as if it were over.
    const entry = await pollUntil(async () => {
      const seen = await cluster.entry(guest.vm);
      return seen?.phase === 'owned' && seen.lastStarted === seen.epoch ? seen : null;
    }, { timeoutMs: leftMs() });
    return [outcome, entry, outcome === null || entry === null ? null : sinceMs()];
  };
  const over = ended();
  const [recoveredMs, [outcome, entry, endedMs], goesOnMs] = await Promise.all([
    pollUntil(probe, { timeoutMs: leftMs() }).then((status) => status && sinceMs()), over,
    Promise.race([
      over.then(([, , ms]) => ms),
      movedOn(cluster.client, order.migration, { place: order.place, msMax: leftMs() })
        .then((place) => (place === null ? null : sinceMs())),
    ]),
  ]);
  // It answered once; what counts is that it still does. It always gets one probe's time.
  const status = await guest.outside.awaitAnswer(
    Math.min(Math.max(leftMs(), probeMsMax), answerMsMax));
  const { hosts } = cluster.lab.plan;
  let orphans: string[] = [];
  await pollUntil(async () => {
    orphans = (await Promise.all(hosts.map(async (host) => {
      const at = { lab: cluster.lab, host, vm: guest.vm };
      return host.name === entry?.owner ? twiceOn(at) : await remainsOn(at);
    }))).flat();
    return orphans.length === 0 ? true : null;
  }, { timeoutMs: entry === null ? 0 : cleanMsMax });
  return {
    status, recoveredMs, endedMs, goesOnMs, owner: entry?.owner ?? null, told: wordsOf(outcome),
    orphans: entry === null ? [] : orphans,
    contradiction: contradictionOf(
      outcome, { owner: entry?.owner ?? null, isSameBoot: status?.bootId === order.bootIdBefore }),
  };
}

/** What the outcome says of the VM that the ledger or the guest disproves, or null. Pure. */
export function contradictionOf(
  outcome: MigrationOutcome | null,
  { owner, isSameBoot }: { readonly owner: string | null; readonly isSameBoot: boolean },
): string | null {
  if (outcome === null || owner === null) return null;
  const isToldDown = outcome.kind === 'damaged' || outcome.wasRebooted === true
    || (outcome.kind === 'failed' && (outcome.runsOn === null ? outcome.source !== null
      : outcome.failure.code === 'vm/memory-lost'));
  if (isToldDown && isSameBoot) {
    return `Temporal says that the VM stopped (${wordsOf(outcome)}), but the same boot answers`;
  }
  const told = outcome.kind === 'failed' ? outcome.runsOn
    : outcome.kind === 'cancelled' ? outcome.runsOn ?? outcome.source : outcome.target;
  return told === null || told === owner ? null
    : `Temporal says ${outcome.kind}, on ${told}; the ledger says ${owner}`;
}
