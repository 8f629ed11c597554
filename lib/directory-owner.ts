/** Files that root writes into a service's directory. */
import { lchown, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';

/**
 * Gives everything in a directory to the directory's owner. systemd does that for a
 * `StateDirectory=` only while the directory itself has the wrong owner.
 */
export async function giveToDirectoryOwner(dir: string): Promise<void> {
  const { uid, gid } = await stat(dir);
  if (process.getuid?.() !== 0 || uid === 0) return;
  // One level at a time, because a recursive listing would follow the service's links.
  const give = async (folder: string): Promise<void> => {
    for (const entry of await readdir(folder, { withFileTypes: true })) {
      if (entry.isDirectory()) await give(join(folder, entry.name));
      await lchown(join(folder, entry.name), uid, gid);
    }
  };
  await give(dir);
}
