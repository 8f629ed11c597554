/**
 * Polls for silent hosts and starts `failoverVm` for their VMs that another host can run, a limited
 * number per host at a time. The ledger decides: it reassigns a VM only after its lease has
 * expired, so a host that was merely slow keeps its VMs.
 */
import type { Client } from '@temporalio/client';
import type { Logger } from 'pino';
import { defaultHostFailoverPolicy } from '../../contracts/host-failover.ts';
import { failoverRequest, type VmName } from '../../contracts/identity.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import { timing } from '../../contracts/limits.ts';
import type { HostHeartbeat, Ledger, VmEntry } from '../../contracts/ownership.ts';
import { outlivesItsHost } from '../../contracts/runner.ts';
import type { LifecycleOutcome } from '../../contracts/vm-lifecycle.ts';
import { hostKey, nameKey } from '../../contracts/vm-index/query.ts';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';

const silentHosts = (hosts: readonly HostHeartbeat[]): ReadonlySet<string> => new Set(hosts
  .filter(({ silentForMs }) => silentForMs > timing.failoverSilentMsMin)
  .map(({ facts }) => facts.name));

const canFailOver = ({ spec }: VmEntry): boolean =>
  spec.failover === 'automatic' && outlivesItsHost(spec);

/** VMs of silent hosts that should run, have automatic failover and can start elsewhere. */
export function abandonedVms(
  hosts: readonly HostHeartbeat[], entries: readonly VmEntry[],
): readonly VmEntry[] {
  const silent = silentHosts(hosts);
  return entries.filter((entry) =>
    entry.owner !== null && silent.has(entry.owner) && entry.phase !== 'absent'
    && entry.desired === 'running' && canFailOver(entry));
}

/** Longest interval between two reads while the silent hosts have no VM to fail over. */
const idleReadMsMax = 60_000;

/**
 * Spaces out the reads for silent hosts that have no VM to fail over; edge hosts may be many.
 * The reads never stop, because a late request can still assign a VM to such a host.
 */
class IdleHosts {
  #hosts: ReadonlySet<string> = new Set();
  #waitMs = 0;
  #readAtMs = 0;

  needsRead(silent: ReadonlySet<string>, nowMs: number): boolean {
    // A host that was heard in between may have taken VMs.
    this.#hosts = new Set([...this.#hosts].filter((host) => silent.has(host)));
    if (silent.size > this.#hosts.size) this.#waitMs = 0;
    return silent.size > 0 && nowMs >= this.#readAtMs + this.#waitMs;
  }

  noteRead(silent: ReadonlySet<string>, entries: readonly VmEntry[], nowMs: number): void {
    const isIdle = !entries.some((entry) => canFailOver(entry) && [
      entry.owner, ...entry.phase === 'owned' ? [] : [entry.target, entry.previous],
    ].some((host) => host !== null && silent.has(host)));
    this.#hosts = isIdle ? silent : new Set();
    this.#waitMs = Math.min(idleReadMsMax, Math.max(timing.failoverLookEveryMs, 2 * this.#waitMs));
    this.#readAtMs = nowMs;
  }
}

/**
 * The VMs whose failover failed after the ledger had reassigned them, and whose new host is
 * reachable but has not started them. Their failover resumes where it stopped.
 */
export function unstartedVms(
  failed: readonly VmEntry[], hosts: readonly HostHeartbeat[], entries: readonly VmEntry[],
): readonly VmEntry[] {
  const abandoned = new Set(abandonedVms(hosts, entries).map(({ vm }) => vm));
  return failed.filter(({ vm, epoch }) => !abandoned.has(vm) && entries.some((now) =>
    now.vm === vm && now.phase === 'owned' && now.desired === 'running'
    && now.epoch === epoch + 1 && now.lastStarted < now.epoch));
}

/** Backoff after a failed failover, in ms: doubled each time up to `max`. */
const askAgainMs = { first: 1_000, max: 30_000 } as const;

/**
 * Concurrent failovers per host, as in `novacron host failover`. The limit is per host so that a
 * slow host, whose failovers wait in vain, delays no other host's VMs.
 */
const openCountMax = defaultHostFailoverPolicy.concurrency;

/** An attempt that ended this long ago no longer affects the backoff or the order. */
const forgetAfterMs = 3_600_000;

type Asked = Pick<VmEntry, 'vm' | 'epoch' | 'owner'>;

/** Failover attempts: one at a time per VM and epoch, with backoff after failures. */
export class FailoverAttempts {
  readonly #asked = new Map<VmName, {
    readonly epoch: number; readonly endedCount: number;
    /** The silent host. The VM's owner changes before its failover ends. */
    readonly owner: VmEntry['owner'];
    /** On the steady clock; infinite while the run is open. */
    readonly againAtMs: number;
  }>();

  /** Sorts by number of failed attempts, then by name. */
  inOrder<T extends Asked>(entries: readonly T[]): readonly T[] {
    const failedCount = ({ vm, epoch }: T): number => {
      const known = this.#asked.get(vm);
      return known?.epoch === epoch ? known.endedCount : 0;
    };
    return entries.toSorted((a, b) =>
      failedCount(a) - failedCount(b) || (a.vm < b.vm ? -1 : 1));
  }

  /** Registers an attempt if one is due, and returns whether it is the first in this epoch. */
  begin({ vm, epoch, owner }: Asked, nowMs: number): 'first' | 'again' | 'wait' {
    const known = this.#asked.get(vm);
    const isKnown = known?.epoch === epoch;
    if (isKnown && nowMs < known.againAtMs) return 'wait';
    const open = [...this.#asked.values()]
      .filter((one) => one.owner === owner && one.againAtMs === Infinity);
    if (open.length >= openCountMax) return 'wait';
    const endedCount = isKnown ? known.endedCount : 0;
    this.#asked.set(vm, { epoch, owner, endedCount, againAtMs: Infinity });
    return isKnown ? 'again' : 'first';
  }

  /** Records the end of an attempt. If the VM has not moved, it counts as a failure. */
  ended({ vm, epoch }: Pick<VmEntry, 'vm' | 'epoch'>, nowMs: number): void {
    for (const [name, { againAtMs }] of this.#asked) {
      if (nowMs > againAtMs + forgetAfterMs) this.#asked.delete(name);
    }
    const known = this.#asked.get(vm);
    if (known?.epoch !== epoch) return;
    const waitMs = Math.min(askAgainMs.max, askAgainMs.first * 2 ** known.endedCount);
    this.#asked.set(vm, {
      ...known, endedCount: known.endedCount + 1, againAtMs: nowMs + waitMs,
    });
  }
}

/** Runs `failoverVm` for the VM and epoch, or joins the run that is under way, to its end. */
export const failoverBy = (client: Client) =>
  async ({ vm, epoch }: VmEntry): Promise<LifecycleOutcome> => (await runLifecycle(client, {
    step: 'failover',
    input: { version: 1, vm, epoch, request: failoverRequest(epoch), to: null, fenceProof: null },
  })).outcome;

/** Polls every timing.failoverLookEveryMs until closed. */
export function watchForFailover(
  { ledger, failover, log }: {
    readonly ledger: Pick<Ledger, 'listVms'> & Pick<LedgerKeeping, 'listHeartbeats'>;
    readonly failover: (entry: VmEntry) => Promise<LifecycleOutcome>;
    readonly log: Logger;
  },
): { readonly close: () => void } {
  let isPolling = false;
  const attempts = new FailoverAttempts();
  const idle = new IdleHosts();
  /** VMs whose last attempt failed, as they were when it started. */
  const failed = new Map<VmName, VmEntry>();
  const ask = (entry: VmEntry): void => {
    const { vm, epoch, owner } = entry;
    const step = attempts.begin(entry, performance.now());
    if (step === 'wait') return;
    if (step === 'first') {
      log.warn({ vm, epoch, owner }, 'host is silent: starting a failover');
    }
    failover(entry).then(
      (end) => {
        if (end.kind !== 'completed') failed.set(vm, entry);
        log.info({
          vm, epoch, kind: end.kind, parts: end.kind === 'completed' ? end.parts : undefined,
        }, 'a failover has ended');
      },
      (error: unknown) => {
        failed.set(vm, entry);
        log.warn({ vm, epoch, error: String(error) }, 'the outcome of a failover is unknown');
      },
    ).finally(() => attempts.ended(entry, performance.now()));
  };
  const poll = async (): Promise<void> => {
    const hosts = await ledger.listHeartbeats();
    const silent = silentHosts(hosts);
    if (!idle.needsRead(silent, performance.now()) && failed.size === 0) return;
    const known = [...failed.values()];
    const entries = await ledger.listVms(
      { keys: [...[...silent].map(hostKey), ...known.map(({ vm }) => nameKey(vm))] });
    idle.noteRead(silent, entries, performance.now());
    const left = unstartedVms(known, hosts, entries);
    for (const entry of known) if (!left.includes(entry)) failed.delete(entry.vm);
    for (const entry of attempts.inOrder([...abandonedVms(hosts, entries), ...left])) ask(entry);
  };
  const timer = setInterval(() => {
    if (isPolling) return;
    isPolling = true;
    poll().catch((error: unknown) => {
      log.debug({ error: String(error) }, 'polling for silent hosts failed; retrying');
    }).finally(() => { isPolling = false; });
  }, timing.failoverLookEveryMs);
  return { close: () => clearInterval(timer) };
}
