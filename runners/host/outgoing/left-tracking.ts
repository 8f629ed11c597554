/**
 * Ends write tracking that a dead runner left in a VMM, where it keeps the guest on small mappings.
 * A probe does that: it takes the registration over, and releases it at its end.
 */
import { readFile } from 'node:fs/promises';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { HostContext } from '../host-context.ts';
import type { GuestProbes } from './guest-probes.ts';

/** A registration for missing or minor faults is a post-copy's, and must stay. Pure. */
export const tracksOnlyWrites = (smaps: string): boolean =>
  /^VmFlags:.* uw\b/m.test(smaps) && !/^VmFlags:.* u[mi]\b/m.test(smaps);

interface Runner {
  readonly sources: { readonly gauges: GuestProbes };
  isMoving(vm: VmName): boolean;
}

export class LeftTracking {
  readonly #runner: Runner;
  #unchecked: Set<VmName> | null = null;

  constructor(runner: Runner) {
    this.#runner = runner;
  }

  /** Only the first call counts: an earlier runner has not touched the VMs that come later. */
  noteFound(vms: readonly VmName[]): void {
    this.#unchecked ??= new Set(vms);
  }

  /** Looks once at such a VM. It never fails, because the guest is only slower without it. */
  async end({ hypervisor, engine, log }: HostContext, vm: VmName): Promise<void> {
    if (this.#unchecked?.delete(vm) !== true) return;
    try {
      const [{ memoryPath }, vmmPid, { memoryBytes }] =
        await Promise.all([hypervisor.identity(vm), hypervisor.vmmPid(vm), hypervisor.spec(vm)]);
      if (memoryPath === null || vmmPid === null) return;
      if (!tracksOnlyWrites(await readFile(`/proc/${vmmPid}/smaps`, 'utf8'))) return;
      await this.#runner.sources.gauges.watch(vm, async () => {
        if (this.#runner.isMoving(vm)) throw new CodedError('migration/open', vm);
        return engine.gaugeGuest({ vmmPid, memoryPath, memoryBytes, durationMs: 1 });
      });
    } catch (error) {
      log.debug({ vm, error: String(error) }, 'leftover write tracking was not ended');
    }
  }
}
