/**
 * Removes crash leftovers that belong to no VM: directories without an identity file, and
 * unreferenced memory files and VMMs. The ledger determines their owner. VMs with an identity file
 * are reconciled in ownership-reconciler.ts.
 */
import type { HostName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { Orphan } from '../../hypervisor/adoption.ts';
import { removeTap } from '../../hypervisor/tap.ts';
import { removeMemory } from '../../hypervisor/vm-start.ts';
import { endVmm } from '../../hypervisor/vmm-processes.ts';
import type { HostContext } from '../host-context.ts';
import { mayRemove } from '../migration/post-copy.ts';
import type { VmMutex } from './vm-mutex.ts';
import type { VmOperations } from './vm-operations.ts';

/** They are in nobody's way for so long. */
const pollEveryMs = 15_000;

/**
 * Whether an orphan can be removed. It stays if the ledger assigns its VM to this host or is
 * migrating it here. It also stays if its VM is unknown to the ledger and may have run, so that a
 * recreated ledger never costs a disk. Pure.
 */
export function isAbandoned(
  orphan: Pick<Orphan, 'hasRun' | 'incarnation'>,
  entry: Pick<VmEntry, 'owner' | 'phase' | 'previous' | 'target' | 'epoch' | 'lastStarted'
    | 'startedBy'> | null,
  host: HostName,
): boolean {
  if (entry === null) return !orphan.hasRun;
  const isComing = entry.phase === 'preparing' && entry.target === host;
  return (mayRemove(entry, host) && !isComing) || isSucceeded(orphan, entry);
}

/**
 * Another VMM has started since, so the ledger lets this one never start again, nor its memory.
 * Not said while a move is open: what has come of it is named by its VM's identity alone.
 */
const isSucceeded = (
  { incarnation }: Pick<Orphan, 'incarnation'>,
  { phase, epoch, lastStarted, startedBy }: Pick<VmEntry, 'phase' | 'epoch' | 'lastStarted'
    | 'startedBy'>,
): boolean => phase === 'owned' && incarnation !== null && lastStarted === epoch
  && startedBy !== null && startedBy !== incarnation;

export class OrphanSweep {
  readonly #context: Pick<HostContext, 'hypervisor' | 'host' | 'world' | 'log'>;
  readonly #turns: VmMutex;
  readonly #vms: Pick<VmOperations, 'remove'>;
  #lookedAtMs = -Infinity;

  constructor(
    context: Pick<HostContext, 'hypervisor' | 'host' | 'world' | 'log'>, turns: VmMutex,
    vms: Pick<VmOperations, 'remove'>,
  ) {
    this.#context = context;
    this.#turns = turns;
    this.#vms = vms;
  }

  /** Sweeps at most every 15 s, however often it is called. */
  async run(): Promise<void> {
    const { hypervisor, world } = this.#context;
    if (world.nowMs() < this.#lookedAtMs + pollEveryMs) return;
    this.#lookedAtMs = world.nowMs();
    for (const { vm, kind, what } of await hypervisor.orphans()) {
      // A VM whose disks are being copied looks like an orphan, and is busy for a long time.
      if (vm === null || kind === 'damaged' || this.#turns.isBusy(vm)) continue;
      await this.#turns.take(vm, async () => {
        // A VM that was just being made has its identity by now.
        const left = (await hypervisor.orphans()).find((orphan) => orphan.what === what);
        if (left !== undefined) await this.#removeIfAbandoned(left);
      });
    }
  }

  async #removeIfAbandoned(orphan: Orphan): Promise<void> {
    const { host, world, log } = this.#context;
    const { vm, kind, what, reason, process } = orphan;
    // Waiting for a VM that a restored ledger holds would stop the whole sweep.
    const entry = vm === null ? null : await world.ledger.readVm(vm).catch(() => undefined);
    if (vm === null || entry === undefined || !isAbandoned(orphan, entry, host)) return;
    log.warn({ vm, what, reason }, 'what a crash has left is removed');
    if (process !== undefined) {
      await endVmm(process);
      if (entry !== null) await this.#removeCards(entry);
    } else if (kind === 'directory') {
      await this.#vms.remove(vm);
    } else {
      await removeMemory({ memoryPath: what });
    }
  }

  /** Of a VM without a directory here: else they are its, whichever VMM it has now. */
  async #removeCards({ vm, spec }: VmEntry): Promise<void> {
    const { hypervisor } = this.#context;
    if ((await hypervisor.look(vm)).runState !== 'absent') return;
    for (const { name } of spec.nics) await removeTap(hypervisor.tapName(vm, name));
  }
}
