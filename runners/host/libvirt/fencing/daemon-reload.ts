/** libvirt's daemon looks for its first `qemu` hook only when it starts, and on SIGHUP. */
import { readFile, stat } from 'node:fs/promises';
import { signalProcess } from '../../../../lib/signal.ts';

const pidFiles = ['/run/libvirtd.pid', '/run/virtqemud.pid'];

/**
 * Does what `systemctl reload` does, which leaves domains running. The daemon is the holder of the
 * lock on its pid file: the number in that file may be stale, or of another namespace.
 */
export async function reloadDaemon(pathOf: (path: string) => string): Promise<void> {
  const locks = [...(await readFile('/proc/locks', 'utf8'))
    .matchAll(/^\d+: POSIX +\w+ +WRITE +(\d+) \w+:\w+:(\d+) /gm)];
  const statOf = (path: string) => stat(path, { bigint: true }).catch(() => null);
  for (const path of pidFiles) {
    const file = await statOf(pathOf(path));
    for (const [, pid] of locks.filter(([, , inode]) => inode === String(file?.ino))) {
      const own = await statOf(`/proc/${pid}/root${path}`);
      if (own?.dev === file?.dev && own?.ino === file?.ino) signalProcess(Number(pid), 'SIGHUP');
    }
  }
}
