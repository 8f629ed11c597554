/**
 * One life of a simulated control worker, as rash as its certificate lets it be: it aborts and
 * reverts at any moment, and asks for failovers of VMs whose hosts are well. Only Settle is true,
 * for the ledger has to believe that.
 */
import { migrationId, requestId } from '../../../contracts/identity.ts';
import type { HostName, VmName } from '../../../contracts/identity.ts';
import type { LedgerEvent, VmEntry } from '../../../contracts/ownership.ts';
import type { Random } from '../random.ts';
import type { Caller } from './caller.ts';
import type { Guest } from './guest.ts';
import { moveOf } from './host.ts';

const pollEveryMs = 200;

export interface ControlOptions {
  readonly caller: Caller;
  readonly random: Random;
  readonly hosts: readonly HostName[];
  readonly guests: ReadonlyMap<VmName, Guest>;
  /** From the healing on it begins nothing, and ends what is open. */
  readonly isHealed: () => boolean;
}

function nextEvent(
  guest: Guest, entry: VmEntry | undefined, { random, hosts, isHealed }: ControlOptions,
): LedgerEvent | null {
  const { vm, spec } = guest;
  const host = random.pick(hosts);
  if (entry === undefined) return { kind: 'create', vm, host, spec };
  const { epoch } = entry;
  if (entry.desired === 'stopped') return { kind: 'desire', vm, epoch, desired: 'running' };
  if (!isHealed() && random.isHit(0.5)) {
    // Often to where a move may have left an image.
    const to = random.pick([host, entry.target ?? host]);
    return { kind: 'failover', vm, epoch, to, fenceProof: null };
  }
  const move = moveOf(entry);
  if (move === null) {
    return isHealed() || random.isHit(0.7) ? null : {
      kind: 'prepare', vm, epoch, migration: migrationId(vm, requestId(`r${random.word()}`)),
      target: host, postCopyAllowed: false, commitDelegated: random.isHit(0.5),
    };
  }
  if (random.isHit(0.5)) {
    return { kind: entry.phase === 'preparing' ? 'abort' : 'revert', ...move, reason: 'by chance' };
  }
  const hasArrived = entry.phase === 'unsettled' && guest.runningAt(entry.owner)?.stamp === epoch;
  return { kind: hasArrived ? 'settle' : 'commit', ...move };
}

/** Until the worker crashes. */
export async function runControl(options: ControlOptions): Promise<never> {
  const { caller, guests } = options;
  for (;;) {
    await caller.pause(pollEveryMs);
    const entries = await caller.read();
    await Promise.all([...guests.values()].map(async (guest) => {
      const event = nextEvent(guest, entries.find(({ vm }) => vm === guest.vm), options);
      if (event !== null) await caller.propose(event);
    }));
  }
}
