/** The lab's guest with another init script. The kernel unpacks a second archive over the first. */
import { appendFileSync, copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { installationRoot } from '../../lib/installation.ts';
import { runCommand } from '../command.ts';
import { imageDirectory } from '../compose.ts';
import { placeGuestImage, type GuestImage } from '../guest-image.ts';
import type { Lab } from '../lab.ts';

export async function guestVariant(
  lab: Lab, name: string, change: (init: string) => string,
): Promise<GuestImage> {
  const image = placeGuestImage(imageDirectory(lab));
  const [initrd, folder] = [`${image.initrd}-${name}`, join(lab.directories.data, `guest-${name}`)];
  mkdirSync(folder);
  const init = change(readFileSync(join(installationRoot, 'lab/guest/init'), 'utf8'));
  writeFileSync(join(folder, 'init'), init, { mode: 0o755 });
  await runCommand(['sh', '-c', 'cd "$0" && echo init | cpio -o -H newc >archive', folder]);
  copyFileSync(image.initrd, initrd);
  appendFileSync(initrd, readFileSync(join(folder, 'archive')));
  return { ...image, initrd };
}
