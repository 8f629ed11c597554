/** Tells from the CPU time of a QEMU's vCPU threads when its guest ran. */
import { readFileSync, readdirSync } from 'node:fs';
import type { Sighting } from './verdict.ts';

/** vCPUs that use less of a look do what the VMM asks of them while they stand, ns. */
const runningNsMin = 2_000_000;
/** Left out for each vCPU: its thread's start takes about 1.3 ms, even if it never runs, ns. */
export const threadStartNs = 3_000_000;

/** PF_EXITING of the kernel: the thread is on its way out and runs nothing of its program again. */
const exitingFlag = 0x4;

/** Whether a line of /proc/…/stat is of a thread that is being ended. Pure. */
export const isExiting = (stat: string): boolean =>
  (Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[6]) & exitingFlag) !== 0;

/** Whether a thread of a process is a vCPU, by the name that QEMU gives it. */
export const isVcpu = (pid: number, thread: string): boolean =>
  /^CPU \d+\//.test(readFileSync(`/proc/${pid}/task/${thread}/comm`, 'utf8'));

/**
 * CPU time of a process's vCPU threads after their start, ns. Null if it has ended or is ending: a
 * killed process frees its memory in its last thread, which may be a vCPU's.
 */
export function vcpuNs(pid: number): number | null {
  try {
    return readdirSync(`/proc/${pid}/task`).reduce<number | null>((sum, thread) => {
      const of = (file: string): string =>
        readFileSync(`/proc/${pid}/task/${thread}/${file}`, 'utf8');
      if (sum === null || !isVcpu(pid, thread)) return sum;
      const [used] = of('schedstat').split(' ');
      return isExiting(of('stat')) ? null : sum + Math.max(0, Number(used) - threadStartNs);
    }, 0);
  } catch {
    return null;
  }
}

export class VcpuSightings {
  readonly sightings: Sighting[] = [];
  readonly #read: typeof vcpuNs;
  /** The last sample of each, and when it began. */
  readonly #used = new Map<string, { readonly ns: number; readonly atMs: number }>();

  constructor(read: typeof vcpuNs) {
    this.#read = read;
  }

  /** Takes a sample. Returns false if the process has ended. */
  look(who: string, pid: number): boolean {
    const [before, atMs, ns] = [this.#used.get(who), performance.now(), this.#read(pid)];
    if (ns === null) return false;
    this.#used.set(who, { ns, atMs });
    if (before !== undefined && ns - before.ns >= runningNsMin) {
      this.sightings.push({ who, after: before.atMs, by: performance.now() });
    }
    return true;
  }
}
