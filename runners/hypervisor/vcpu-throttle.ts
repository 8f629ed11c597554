/**
 * Throttles the vCPUs of a VMM with reservations of the kernel's deadline scheduler (sched(7)):
 * each gets exactly its share of every period. No process of ours holds them back, so a runner that
 * dies or hangs leaves a slow guest, never a stopped one. host/migration/throttle.ts decides by how
 * much.
 */
import { readdir, readFile } from 'node:fs/promises';
import { CodedError } from '../../contracts/failures.ts';
import { runProgram } from './run-program.ts';

/** The longest that a throttled vCPU waits at a time. */
const periodNs = 10_000_000;
/** SCHED_DEADLINE, and where /proc/PID/stat has the policy, counted from behind the name. */
const deadlinePolicy = '6';
const policyField = 38;

interface Thread {
  readonly id: string;
  readonly isVcpu: boolean;
  readonly isThrottled: boolean;
  readonly isAsleep: boolean;
}

/** From the kernel: a VMM that was asked might name threads of others. */
async function threadsOf(vmmPid: number): Promise<readonly Thread[]> {
  const ids = await readdir(`/proc/${vmmPid}/task`).catch(() => []);
  return Promise.all(ids.map(async (id) => {
    const line = await readFile(`/proc/${vmmPid}/task/${id}/stat`, 'utf8').catch(() => '');
    const fields = line.slice(line.lastIndexOf(')') + 2).split(' ');
    const isVcpu = /^\d+ \((CPU \d+|ALL CPUs)\//.test(line);
    const isThrottled = fields[policyField] === deadlinePolicy;
    return { id, isVcpu, isThrottled, isAsleep: fields[0] !== 'R' };
  }));
}

const schedule = ({ id }: Thread, ...policy: readonly string[]): Promise<string> =>
  runProgram(['chrt', ...policy, '--pid', '0', id], { failure: 'engine/failed', timeoutMs: 5_000 });

/** Without the reset a vCPU could make no thread, and QEMU ends when it can't. */
const reserve = (thread: Thread, percent: number): Promise<string> => schedule(thread, '--deadline',
  '--reset-on-fork', `--sched-runtime=${periodNs * percent / 100}`, `--sched-period=${periodNs}`);

/**
 * Takes `percent` (1 to 99) of its time from each vCPU. Failure: engine/failed, where the kernel
 * refuses: vCPUs that are pinned, more reserved than the host has, no CAP_SYS_NICE.
 */
export async function throttleVcpus(
  { vmmPid, vcpuCount }: { readonly vmmPid: number; readonly vcpuCount: number }, percent: number,
): Promise<void> {
  const vcpus = (await threadsOf(vmmPid)).filter(({ isVcpu }) => isVcpu);
  if (vcpus.length === 0 || vcpus.length > vcpuCount) {
    throw new CodedError('engine/failed', `${vcpus.length} threads for ${vcpuCount} vCPUs`);
  }
  for (const vcpu of vcpus) await reserve(vcpu, 100 - percent);
}

/**
 * Removes the throttle from all vCPUs, also one set by an earlier runner. No effect without a VMM.
 */
export async function releaseVcpus(vmmPid: number): Promise<void> {
  const throttled = (await threadsOf(vmmPid)).filter(({ isThrottled }) => isThrottled);
  await Promise.all(throttled.map(async (thread) => {
    // Linux 7.3 never frees the reservation of a thread that is released asleep, so shrink it
    // first. A still smaller one could stall a vCPU that wakes up in between.
    if (thread.isAsleep) await reserve(thread, 1).catch(() => undefined);
    await schedule(thread, '--other');
  }));
}
