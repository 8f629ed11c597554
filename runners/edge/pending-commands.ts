/** Applies the commands that the ledger holds for this host's VMs, and confirms each. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { VmSteps } from '../../activities/host-activities.ts';
import type { PendingCommand } from '../../contracts/edge/host.ts';
import type { FailureCode } from '../../contracts/failures.ts';
import { codedErrorOf } from '../../contracts/foreign-errors.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import type { HostContext } from '../host/host-context.ts';
import { proposeUntilDecided } from '../host/migration/ledger-steps.ts';
import { stopGraceMsDefault } from '../hypervisor/hypervisor.ts';
import { holdsNamesake, type VmOrigin } from '../hypervisor/disk/vm-origin.ts';
import { ledgerBounds } from '../ownership/state.ts';
import { fetchImages, pendingImages } from '../host/images/image-transfer.ts';

const retryMs = 5_000;
/** Failures of the link or of this process, not of the command. */
const transientCodes: readonly FailureCode[] =
  ['ownership/unreachable', 'host/unreachable', 'link/lost', 'runner/finishing'];

export type VmCommands = Pick<VmSteps, 'createVmFiles' | 'startVm' | 'stopVm'>
  & { removeVm(vm: VmName, origin: VmOrigin): Promise<void> };

export class PendingCommands {
  readonly #context: HostContext;
  readonly #commands: VmCommands;
  /** The last command that was taken up for each VM. */
  readonly #work = new Map<VmName, {
    readonly index: number; readonly replaced: AbortController; readonly done: Promise<void>;
  }>();

  constructor(context: HostContext, commands: VmCommands) {
    this.#context = context;
    this.#commands = commands;
  }

  /** Takes all of the host's entries. VMs proceed in parallel, the commands of one in order. */
  take(entries: readonly VmEntry[]): void {
    for (const [vm, { index, replaced }] of this.#work) {
      if (entries.find((entry) => entry.vm === vm)?.pending?.index !== index) replaced.abort();
    }
    for (const entry of entries) {
      const { vm, pending } = entry;
      const before = this.#work.get(vm);
      if (pending === undefined || pending.failure !== undefined) continue;
      if (before?.index === pending.index) continue;
      const replaced = new AbortController();
      const done = Promise.resolve(before?.done)
        .then(() => this.#carryOut(entry, pending, replaced.signal))
        .catch((error: unknown) => {
          this.#context.log.error({ vm, error: String(error) }, 'a command was not confirmed');
        })
        .finally(() => this.#work.get(vm)?.done === done && this.#work.delete(vm));
      this.#work.set(vm, { index: pending.index, replaced, done });
    }
  }

  close(): void {
    this.take([]);
  }

  async #carryOut(entry: VmEntry, pending: PendingCommand, signal: AbortSignal): Promise<void> {
    const { world, events, log } = this.#context;
    const [{ vm }, { command, index }] = [entry, pending];
    while (!signal.aborted) {
      const error = await this.#apply(entry, pending, signal).then(() => null, codedErrorOf);
      if (signal.aborted) return;
      if (error !== null && transientCodes.includes(error.code)) {
        log.warn({ vm, command, error: String(error) }, 'the pending command is retried');
        await sleep(retryMs);
        continue;
      }
      events.emit('event', error === null ? { kind: 'command-applied', vm, text: command }
        : { kind: 'command-failed', vm, text: `${command}: ${error.detail}` });
      const failure = error
        && { code: error.code, detail: error.detail.slice(0, ledgerBounds.reasonLengthMax) };
      await proposeUntilDecided(
        world, [{ kind: 'applied', vm, index, ...(failure && { failure }) }]);
      return;
    }
  }

  async #apply(entry: VmEntry, pending: PendingCommand, signal: AbortSignal): Promise<void> {
    const { vm, epoch, spec, desired, lastStarted } = entry;
    const step = { version: 1, vm, epoch } as const;
    const call = { signal, isRetry: false };
    const { hypervisor } = this.#context;
    const hasFiles = (await hypervisor.look(vm)).runState !== 'absent'
      && !await holdsNamesake(hypervisor.paths(vm), entry);
    if (pending.command === 'delete') return this.#commands.removeVm(vm, entry);
    // A VM that has run and lost its files must fail, not start again with empty disks.
    if (!hasFiles && lastStarted === 0) {
      await fetchImages(this.#context,
        { vm: entry.vm, imageSources: pendingImages(entry), signal });
      await this.#commands.createVmFiles({ ...step, spec }, call);
      signal.throwIfAborted();
    }
    const { graceMs = stopGraceMsDefault } = pending;
    if (desired === 'running') await this.#commands.startVm(step, call);
    else await this.#commands.stopVm({ ...step, graceMs }, call);
  }
}
