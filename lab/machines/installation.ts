/**
 * NovaCron for lab machines, from the checkout's own binaries: as a .deb, or as layers in which a
 * cached installation of that .deb lies below the current code.
 */
import { globSync, mkdirSync, readFileSync, rmSync, statSync, symlinkSync } from 'node:fs';
import { basename, join } from 'node:path';
import { buildDeb } from '../../infra/package/deb.ts';
import { importedModules } from '../../infra/package/dependencies.ts';
import { stageCode, stageRuntime } from '../../infra/package/tree.ts';
import { temporalFolder } from '../../infra/temporal/programs.ts';
import { installationRoot, version } from '../../lib/installation.ts';
import { runCommand } from '../command.ts';
import { requireBuilt, requireCheckout } from '../installed-files.ts';
import { buildMsMax, cachedFolder } from './cached-folder.ts';

const binaries = (): string[] => globSync(
  join(installationRoot, 'native/target/release/{novacron-*,libnovacron_lab_clock.so}'));
const addon = join(installationRoot, 'native/generated/novacron.linux-x64-gnu.node');

/** Builds the installed tree of the checkout in `folder`, and returns its path. */
export function stageCheckoutTree(folder: string): string {
  requireCheckout('the package');
  const [tree, nativeDirectory] = [join(folder, 'tree'), join(folder, 'native')];
  mkdirSync(nativeDirectory, { recursive: true });
  for (const file of binaries()) symlinkSync(file, join(nativeDirectory, basename(file)));
  symlinkSync(requireBuilt(addon), join(nativeDirectory, 'libnovacron_node.so'));
  rmSync(tree, { recursive: true, force: true });
  stageCode(tree, { declarations: false });
  stageRuntime({ tree, nativeDirectory });
  rmSync(nativeDirectory, { recursive: true });
  return tree;
}

/** Builds the .deb of the checkout in `folder`, without compression, and returns its path. */
export function buildCheckoutDeb(folder: string): string {
  const tree = stageCheckoutTree(folder);
  const deb = buildDeb({ tree, output: folder, compression: 'none' });
  rmSync(tree, { recursive: true });
  return deb;
}

/** All that decides what the .deb installs beside the code in `home`. */
function packageInputs(home: string): string[] {
  const sources = globSync(['infra/package/**/*.*', 'package-lock.json'], { cwd: installationRoot })
    .sort().map((file) => readFileSync(join(installationRoot, file), 'utf8'));
  const programs = [addon, ...binaries(), ...globSync(join(temporalFolder, '*'))].sort()
    .map((file) => `${file} ${statSync(file).mtimeMs}`);
  return [version, ...sources, ...programs, ...importedModules(home).sort(),
    ...globSync('infra/host/*', { cwd: home }).sort()];
}

const installScript = `
  mkdir upper work root
  mount -t overlay -o "lowerdir=$0,upperdir=upper,workdir=work" overlay root
  mount -t proc -o ro proc root/proc
  mount --bind . root/mnt
  chroot root dpkg --install "/mnt/$1"`;

/**
 * Returns the layers, topmost first, that add an installed NovaCron to the root tree `root`. The
 * current code goes to `folder`, which takes seconds; the rest is cached.
 */
export async function installedLayers(root: string, folder: string): Promise<string[]> {
  requireCheckout('the package');
  const [home, units] = [join(folder, `opt/novacron-${version}`), 'usr/lib/systemd/system'];
  stageCode(home, { declarations: false });
  mkdirSync(join(folder, units), { recursive: true });
  await runCommand(['cp', ...globSync(join(home, 'infra/host/novacron-*')), join(folder, units)]);
  const installed = await cachedFolder('installed', [root, ...packageInputs(home)], async (at) => {
    const deb = buildCheckoutDeb(at);
    await runCommand(['env', '-C', at, 'unshare', '--mount', '--pid', '--net', '--kill-child',
      'sh', '-ec', installScript, root, basename(deb)], { timeoutMs: buildMsMax });
    rmSync(deb);
  });
  return [folder, join(installed, 'upper')];
}
