/**
 * Looks for VMs whose host has gone silent and starts `failoverVm` for those that another host can
 * start, so many of a host at a time. Decides nothing: the ledger gives a VM away when its lease
 * has run out, and not before; a host that was only slow keeps what it has.
 */
import type { Client } from '@temporalio/client';
import type { Logger } from 'pino';
import { defaultHostFailoverPolicy } from '../../contracts/host-failover.ts';
import { failoverRequest, type VmName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import type { HostView, Ledger, VmEntry } from '../../contracts/ownership.ts';
import { outlivesItsHost } from '../../contracts/runner.ts';
import type { LifecycleOutcome } from '../../contracts/vm-lifecycle.ts';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';

/** VMs that may have to be started elsewhere: bound to a lease, wanted, startable. Pure. */
export function abandonedVms(
  hosts: readonly HostView[], entries: readonly VmEntry[],
): readonly VmEntry[] {
  const silent = new Set(hosts
    .filter(({ silentForMs }) => silentForMs > timing.failoverSilentMsMin)
    .map(({ facts }) => facts.name));
  return entries.filter(({ owner, phase, desired, spec }) =>
    owner !== null && silent.has(owner) && phase !== 'absent' && desired === 'running'
    && spec.failover === 'automatic' && outlivesItsHost(spec));
}

/**
 * Of those whose failover has failed the ones that the ledger had given away by then, to a host
 * that is there and has not started them: it goes on where it was. Pure.
 */
export function unstartedVms(
  failed: readonly VmEntry[], hosts: readonly HostView[], entries: readonly VmEntry[],
): readonly VmEntry[] {
  const abandoned = new Set(abandonedVms(hosts, entries).map(({ vm }) => vm));
  return failed.filter(({ vm, epoch }) => !abandoned.has(vm) && entries.some((now) =>
    now.vm === vm && now.phase === 'owned' && now.desired === 'running'
    && now.epoch === epoch + 1 && now.lastStarted < now.epoch));
}

/** After a failover that did not come about, ms: doubled each time, up to the second figure. */
const askAgainMs = { first: 1_000, max: 30_000 } as const;

/**
 * Runs that are open at a time, of the VMs of one host: as with `novacron host failover`. Counted a
 * host, so that one that is only slow, whose runs wait for nothing, holds up no other's VMs.
 */
const openCountMax = defaultHostFailoverPolicy.concurrency;

type Asked = Pick<VmEntry, 'vm' | 'epoch' | 'owner'>;

/** What has been asked for: one run at a time for a VM and epoch, ever more seldom if they fail. */
export class Askings {
  readonly #asked = new Map<VmName, {
    readonly epoch: number; readonly endedCount: number;
    /** Host that was silent: the VM has another one before its run has ended. */
    readonly owner: VmEntry['owner'];
    /** On the steady clock; infinite while the run is open. */
    readonly againAtMs: number;
  }>();

  /** In the order of their turns: by name, but behind all others what has failed more often. */
  inOrder<T extends Asked>(entries: readonly T[]): readonly T[] {
    const failedCount = ({ vm, epoch }: T): number => {
      const known = this.#asked.get(vm);
      return known?.epoch === epoch ? known.endedCount : 0;
    };
    return entries.toSorted((a, b) =>
      failedCount(a) - failedCount(b) || (a.vm < b.vm ? -1 : 1));
  }

  /** Whether it is to be asked for now, and then for the first time under this epoch. */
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

  /** Its run has ended, however; if the VM is still where it was, that was a failure. */
  ended({ vm, epoch }: Pick<VmEntry, 'vm' | 'epoch'>, nowMs: number): void {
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

/** Looks every timing.failoverLookEveryMs until it is closed. */
export function watchForFailover(
  { ledger, failover, log }: {
    readonly ledger: Pick<Ledger, 'listHosts' | 'listVms'>;
    readonly failover: (entry: VmEntry) => Promise<LifecycleOutcome>;
    readonly log: Logger;
  },
): { readonly close: () => void } {
  let isLooking = false;
  const askings = new Askings();
  /** VMs whose last run has failed, as they were when it was asked for. */
  const failed = new Map<VmName, VmEntry>();
  const ask = (entry: VmEntry): void => {
    const { vm, epoch, owner } = entry;
    const step = askings.begin(entry, performance.now());
    if (step === 'wait') return;
    if (step === 'first') {
      log.warn({ vm, epoch, owner }, 'its host is silent: a failover is asked for');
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
        log.warn({ vm, epoch, error: String(error) }, 'a failover is unknown');
      },
    ).finally(() => askings.ended(entry, performance.now()));
  };
  const look = async (): Promise<void> => {
    const hosts = await ledger.listHosts();
    const isAnySilent = hosts.some(({ silentForMs }) => silentForMs > timing.failoverSilentMsMin);
    if (!isAnySilent && failed.size === 0) return;
    const known = [...failed.values()];
    const entries = await ledger.listVms();
    const left = unstartedVms(known, hosts, entries);
    for (const entry of known) if (!left.includes(entry)) failed.delete(entry.vm);
    for (const entry of askings.inOrder([...abandonedVms(hosts, entries), ...left])) ask(entry);
  };
  const timer = setInterval(() => {
    if (isLooking) return;
    isLooking = true;
    look().catch((error: unknown) => {
      log.debug({ error: String(error) }, 'silent hosts are looked for again');
    }).finally(() => { isLooking = false; });
  }, timing.failoverLookEveryMs);
  return { close: () => clearInterval(timer) };
}
