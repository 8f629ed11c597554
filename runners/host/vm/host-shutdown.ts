/**
 * Orderly shutdown of a host's guests. Unlike a stop, it leaves the ledger unchanged, so the runner
 * boots the same VMs again after the reboot.
 */
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { shutdownFlagName } from '../../../client/host-socket.ts';
import type { GuestShutdown } from '../../../client/host-socket.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { readChecked, writeDurably } from '../../hypervisor/durable-file.ts';
import type { HostContext } from '../host-context.ts';
import type { VmMutex } from './vm-mutex.ts';

const record = z.strictObject({ version: z.literal(1), incarnation: z.string().nullable() });

export class HostShutdown {
  readonly #context: HostContext;
  readonly #mutex: VmMutex;
  readonly #isMigrating: (vm: VmName) => boolean;

  constructor(context: HostContext, mutex: VmMutex, isMigrating: (vm: VmName) => boolean) {
    this.#context = context;
    this.#mutex = mutex;
    this.#isMigrating = isMigrating;
  }

  /** The flag survives a restart of the runner; a reboot or `novacron-host resume` removes it. */
  get #flagPath(): string {
    return join(this.#context.config.runtimeDir, shutdownFlagName);
  }

  #recordPath(vm: VmName): string {
    return join(this.#context.hypervisor.paths(vm).directory, 'shutdown.json');
  }

  /** While true, the runner restarts no stopped VM. */
  get isUnderWay(): boolean {
    return existsSync(this.#flagPath);
  }

  /** A VM that arrived now would lose its power without a shutdown. */
  refuseArrival(): void {
    if (!this.isUnderWay) return;
    throw new CodedError('host/cordoned', `${this.#context.host} is shutting down; if it is not `
      + 'going to reboot, run `novacron-host resume` on it');
  }

  /** Whether the VM's last run ended by a host shutdown, rather than by the guest's own wish. */
  async hasEnded({ vm, startedBy }: Pick<VmEntry, 'vm' | 'startedBy'>): Promise<boolean> {
    return startedBy !== null
      && (await readChecked(this.#recordPath(vm), record))?.incarnation === startedBy;
  }

  /** Powers all guests down in parallel. A migrating VM first gets `graceMs` to leave. */
  async run(graceMs: number): Promise<readonly GuestShutdown[]> {
    await writeFile(this.#flagPath, '');
    const vms = await this.#context.hypervisor.living();
    return Promise.all(vms.map(async (vm) => {
      try {
        await pollUntil(() => !this.#isMigrating(vm), { timeoutMs: graceMs });
        return { vm, result: await this.#mutex.take(vm, () => this.#powerDown(vm, graceMs)) };
      } catch (error) {
        this.#context.log.error({ vm, error: String(error) }, 'the guest could not be shut down');
        return { vm, result: 'failed' as const };
      }
    }));
  }

  async #powerDown(vm: VmName, graceMs: number): Promise<GuestShutdown['result']> {
    const { hypervisor } = this.#context;
    // A paused image may be the only copy of a migrating VM, and can't react to the button anyway.
    if ((await hypervisor.look(vm)).runState !== 'running') return 'not-running';
    const { incarnation } = await hypervisor.identity(vm);
    await writeDurably(this.#recordPath(vm), `${JSON.stringify({ version: 1, incarnation })}\n`);
    const { byGuest } = await hypervisor.stopVm({ vm, graceMs });
    return byGuest ? 'powered-off' : 'killed';
  }
}
