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
}

/** From the kernel: a VMM that was asked might name threads of others. */
async function threadsOf(vmmPid: number): Promise<readonly Thread[]> {
  const ids = await readdir(`/proc/${vmmPid}/task`).catch(() => []);
  return Promise.all(ids.map(async (id) => {
    const line = await readFile(`/proc/${vmmPid}/task/${id}/stat`, 'utf8').catch(() => '');
    const fields = line.slice(line.lastIndexOf(')') + 2).split(' ');
    const isVcpu = /^\d+ \((CPU \d+|ALL CPUs)\//.test(line);
    return { id, isVcpu, isThrottled: fields[policyField] === deadlinePolicy };
  }));
}

const schedule = ({ id }: Thread, ...policy: readonly string[]): Promise<string> =>
  runProgram(['chrt', ...policy, '--pid', '0', id], { failure: 'engine/failed', timeoutMs: 5_000 });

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
  const runtimeNs = periodNs * (100 - percent) / 100;
  for (const vcpu of vcpus) {
    // Without the reset a vCPU could make no thread, and QEMU ends when it can't.
    await schedule(vcpu, '--deadline', '--reset-on-fork',
      `--sched-runtime=${runtimeNs}`, `--sched-period=${periodNs}`);
  }
}

/**
 * Removes the throttle from all vCPUs, also one set by an earlier runner. No effect without a VMM.
 */
export async function releaseVcpus(vmmPid: number): Promise<void> {
  const throttled = (await threadsOf(vmmPid)).filter(({ isThrottled }) => isThrottled);
  await Promise.all(throttled.map((thread) => schedule(thread, '--other')));
}
