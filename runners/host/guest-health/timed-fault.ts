/**
 * A fault with a deadline, which a note in the VM's directory states. The kernel ends a cut. Two
 * processes end the others: a timer that outlives the runner, and the sweep of any runner.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { uptime } from 'node:os';
import { join } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { signalProcess } from '../../../lib/signal.ts';
import { readChecked, writeDurably } from '../../hypervisor/durable-file.ts';
import { isVmmAlive, readGuard } from '../../hypervisor/guard-process.ts';
import { applyDiskLimits } from '../../hypervisor/hardware/disk-backends.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import type { QmpClient } from '../../hypervisor/qmp/client.ts';
import { readSpec, type VmPaths } from '../../hypervisor/vm-directory.ts';
import { callGuard } from '../fencing/lease-keeper.ts';
import type { HostContext } from '../host-context.ts';

const timerStartMsMax = 20_000;

const faultNote = z.object({
  fault: z.enum(['pause', 'throttle-disk', 'cut-network']), incarnation: z.string().nullable(),
  /** The experiment. */
  by: z.string().optional(),
  /** Since the host's boot. */
  untilMs: z.number(),
});
type FaultNote = z.infer<typeof faultNote>;

export interface FaultedVm {
  readonly paths: VmPaths;
  readonly monitor: () => Promise<QmpClient>;
}

export const faultedVm = (hypervisor: Hypervisor, vm: VmName): FaultedVm =>
  ({ paths: hypervisor.paths(vm), monitor: async () => (await hypervisor.monitor(vm)).qmp });

const notePath = ({ directory }: VmPaths): string => join(directory, 'fault.json');
const uptimeMs = (): number => uptime() * 1_000;

/** A null `iops` gives the spec's own limits. A lower one of those stays. */
const throttled = (spec: VmSpec | null, iops: number | null): Pick<VmSpec, 'disks'> => ({
  disks: (spec?.disks ?? []).map((disk) => ({ ...disk, limits: {
    ...disk.limits, ...iops !== null && { iops: Math.min(iops, disk.limits?.iops ?? iops) } } })),
});

/** Ends the VM's fault if it is due. Returns whether the VM has one afterwards. */
export async function tendFault(
  { paths, monitor }: FaultedVm, when: 'due' | 'now' = 'due',
): Promise<boolean> {
  const note = await readChecked(notePath(paths), faultNote);
  if (note === null) return false;
  const guard = await readGuard(paths);
  if (guard?.incarnation === note.incarnation && await isVmmAlive(guard)) {
    if (when === 'due' && uptimeMs() < note.untilMs) return true;
    if (note.fault === 'pause') signalProcess(guard.vmmPid, 'SIGCONT');
    if (note.fault === 'throttle-disk') {
      await applyDiskLimits(await monitor(), throttled(await readSpec(paths), null));
    }
  }
  await rm(notePath(paths), { force: true });
  return false;
}

/** The experiment whose fault the VM has. */
export async function faultOwner(faulted: FaultedVm): Promise<string | undefined> {
  if (!await tendFault(faulted)) return undefined;
  return (await readChecked(notePath(faulted.paths), faultNote))?.by;
}

async function startTimer(hypervisor: Hypervisor, vm: VmName): Promise<void> {
  const timer = spawn(process.execPath,
    [scriptPath('runners/host/guest-health/fault-timer.ts'), hypervisor.config.vmsDirectory, vm],
    { detached: true, stdio: ['ignore', 'pipe', 'ignore'] });
  const [first] = await Promise.race([once(timer.stdout, 'data'), once(timer, 'exit')]);
  timer.stdout.destroy();
  timer.unref();
  if (!Buffer.isBuffer(first)) throw new CodedError('experiment/refused', 'its timer has failed');
}

/** Failure: experiment/refused. */
export async function beginFault(
  { hypervisor, cutNetwork }: Pick<HostContext, 'hypervisor' | 'cutNetwork'>,
  { vm, by, fault, durationMs, iops }: Pick<FaultNote, 'fault' | 'by'>
    & { readonly vm: VmName; readonly durationMs: number; readonly iops: number },
): Promise<void> {
  const faulted = faultedVm(hypervisor, vm);
  const { paths } = faulted;
  const refusal = (why: string) => new CodedError('experiment/refused', `${vm} ${why}`);
  const guard = await readGuard(paths);
  if (guard === null || !await isVmmAlive(guard)) throw refusal('does not run');
  // The signal that ends a pause would also resume a copy that its lease has fenced.
  const isLeased = (await callGuard(paths.guardSocket, { status: {} }))['failover'] !== 'none';
  if (fault === 'pause' && isLeased) throw refusal('has a lease, which must be alone to pause it');
  const { incarnation } = guard;
  const note = (forMs: number): Promise<void> => writeDurably(notePath(paths), JSON.stringify(
    { fault, by, incarnation, untilMs: uptimeMs() + forMs } satisfies FaultNote));
  if (fault === 'cut-network') return note(durationMs).then(() => cutNetwork(vm, durationMs));
  // The fault's time begins once the timer runs.
  await note(durationMs + timerStartMsMax);
  await startTimer(hypervisor, vm);
  const untilMs = uptimeMs() + durationMs;
  await note(durationMs);
  if (fault === 'pause') signalProcess(guard.vmmPid, 'SIGSTOP');
  else await applyDiskLimits(await faulted.monitor(), throttled(await readSpec(paths), iops));
  if (uptimeMs() < untilMs) return;
  // The timer may have ended it before it began.
  await note(0);
  await tendFault(faulted, 'now');
}
