/**
 * Returns whether the process existed: it may end at any time before it is signalled. A negative
 * `pid` names a process group, and signal 0 only looks.
 */
export function signalProcess(pid: number, name: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, name);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false;
    throw error;
  }
}
