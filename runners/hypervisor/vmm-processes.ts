/**
 * Finds VMMs and guards in the process table, independent of the VM directories: both have the path
 * of the guest's memory file in their arguments, which names VM and incarnation.
 */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isIncarnation, isVmName } from '../../contracts/identity.ts';
import type { Incarnation, VmName } from '../../contracts/identity.ts';
import { signalProcess } from '../../lib/signal.ts';
import { processStartTime } from './guard-process.ts';

/** A VMM, or the guard that is its parent. */
export interface VmmProcess {
  readonly pid: number;
  /** Clock ticks since boot: a pid alone may have a new owner. */
  readonly startTime: number;
  readonly vm: VmName;
  readonly incarnation: Incarnation;
}

/** Parses the name of a memory file; null for a foreign name. */
export function ownerOfMemory(
  fileName: string,
): Pick<VmmProcess, 'vm' | 'incarnation'> | null {
  const [vm = '', incarnation = '', ...suffix] = fileName.split('.');
  const isNamed = isVmName(vm) && isIncarnation(incarnation);
  return isNamed && suffix.join('.') === 'ram' ? { vm, incarnation } : null;
}

/** Returns the owner of the memory file in a command line; null if it is no VMM's. Pure. */
export function vmmOfCommand(
  command: string, memoryDirectory: string,
): Pick<VmmProcess, 'vm' | 'incarnation'> | null {
  const start = `"mem-path":"${join(memoryDirectory, '/')}`;
  const at = command.indexOf(start);
  if (at < 0) return null;
  const [fileName = ''] = command.slice(at + start.length).split('"');
  return ownerOfMemory(fileName);
}

/** Lists all of this host, guards before their VMMs. */
export async function findVmms(memoryDirectory: string): Promise<readonly VmmProcess[]> {
  const pids = (await readdir('/proc')).map(Number).filter(Number.isInteger);
  const found: VmmProcess[] = [];
  // One at a time: all at once would fill the thread pool, and delay a switchover's file writes.
  for (const pid of pids) {
    const command = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
    const owner = vmmOfCommand(command, memoryDirectory);
    const startTime = owner === null ? null : await processStartTime(pid);
    if (owner !== null && startTime !== null) found.push({ pid, startTime, ...owner });
  }
  return found.toSorted((a, b) => a.startTime - b.startTime || a.pid - b.pid);
}

/** Ends it at once, if it still is that process. */
export async function endVmm({ pid, startTime }: VmmProcess): Promise<void> {
  if (await processStartTime(pid) === startTime) signalProcess(pid, 'SIGKILL');
}
