/**
 * CPU priority for the threads that a migration waits for, which compete with busy vCPUs. Two
 * levels count: nice within a scheduling group, and the group's own level where the kernel groups
 * processes by session (with autogroup, nice has no effect between sessions). The runner and the
 * switchover choose when to raise. A change that the host forbids is skipped and reported once:
 * priority affects speed, never correctness.
 */
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { getPriority, setPriority } from 'node:os';

/** About nine times the share of an ordinary thread, and far from the kernel's own threads. */
export const raisedNice = -10;
/**
 * Level of a runner's session while it copies memory: four times a guest's share. With less, a busy
 * guest's migration takes 1.6 times as long; with -10, its clients wait longer than for the
 * blackout (docs/design/data-plane.md).
 */
export const copyNice = -6;
const ordinaryNice = 0;

const autogroupPath = (pid: number | 'self'): string => `/proc/${pid}/autogroup`;

/** The nice level in a line of /proc/PID/autogroup, `/autogroup-26 nice 0`. Null: no such group. */
export function autogroupNice(line: string): number | null {
  const level = /\snice\s(-?\d+)\s*$/.exec(line)?.[1];
  return level === undefined ? null : Number(level);
}

/** Sets the level of a process's session; false where the kernel has no such groups. */
async function setAutogroup(pid: number | 'self', nice: number): Promise<boolean> {
  const line = await readFile(autogroupPath(pid), 'utf8').catch(() => '');
  const level = autogroupNice(line);
  if (level === null) return false;
  if (level !== nice) await writeFile(autogroupPath(pid), String(nice));
  return true;
}

/**
 * Raises this process, including its future threads and children; with `session` also against other
 * sessions. Returns the reason why that failed, or null.
 */
export async function raiseThisProcess(
  options: { readonly session: boolean },
): Promise<string | null> {
  try {
    for (const thread of await readdir('/proc/self/task')) setPriority(Number(thread), raisedNice);
    if (options.session) await setAutogroup('self', raisedNice);
    return null;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/** Session level for each kind of migration work, most urgent first. */
const sessionNice = { blackout: raisedNice, copy: copyNice } as const;
export type MigrationWork = keyof typeof sessionNice;

/** Number of running tasks of each kind. */
const underWay: Record<MigrationWork, number> = { blackout: 0, copy: 0 };
let level: number = ordinaryNice;
let changed: Promise<unknown> = Promise.resolve();

function follow(): void {
  const wanted = underWay.blackout > 0 ? sessionNice.blackout
    : underWay.copy > 0 ? sessionNice.copy : ordinaryNice;
  if (wanted === level) return;
  level = wanted;
  // Serialized: a change that ran out of order would stay forever.
  changed = changed.then(() => setAutogroup('self', wanted)).catch(() => undefined);
}

/** Raises this process's session against others until `over` is called. */
export function raiseSession(work: MigrationWork): { readonly over: () => void } {
  underWay[work] += 1;
  follow();
  let isOver = false;
  return {
    over: () => {
      if (isOver) return;
      isOver = true;
      underWay[work] -= 1;
      follow();
    },
  };
}

/** Resets the priority that a new child process has inherited. Never fails. */
export function takeOrdinaryPriority(pid: number): void {
  try {
    setPriority(pid, ordinaryNice);
  } catch {
    // It has ended already.
  }
}

/**
 * Raises another process's main thread and the threads that it creates from now on: in a VMM, the
 * migration thread but not the vCPUs. `session` raises the whole process against other sessions;
 * use it on a VMM only while it is paused. Never fails.
 */
export async function raiseProcess(
  pid: number, options: { readonly session: boolean },
): Promise<void> {
  try {
    setPriority(pid, raisedNice);
    if (options.session) await setAutogroup(pid, raisedNice);
  } catch {
    // Not allowed here, or the VMM is gone, which others notice.
  }
}

/** Resets every thread of a VMM to its initial level. Never fails. */
export async function calmVmm(pid: number): Promise<void> {
  try {
    await setAutogroup(pid, ordinaryNice);
    for (const thread of await readdir(`/proc/${pid}/task`)) {
      const tid = Number(thread);
      if (getPriority(tid) < ordinaryNice) setPriority(tid, ordinaryNice);
    }
  } catch {
    // The VMM, or one thread of it, is gone: nothing is left to calm, or the next call does it.
  }
}
