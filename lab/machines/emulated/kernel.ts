/** Debian 13's kernel for emulated machines, with a small initramfs. */
import { chmodSync, cpSync, globSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { installationRoot } from '../../../lib/installation.ts';
import { runCommand } from '../../command.ts';
import { buildMsMax, cachedFolder } from '../cached-folder.ts';

const packages = ['linux-image-cloud-amd64', 'busybox-static'];
/** What the initramfs needs. The system loads the others, KVM's included, as it does anywhere. */
const earlyModules = ['virtio_pci', 'virtio_blk', 'virtio_net', 'virtio_console', 'ext4', 'bridge'];

export interface Kernel {
  readonly image: string;
  readonly initramfs: string;
  /** A layer of the root with the modules. */
  readonly layer: string;
}

/** The modules are decompressed here, where that is not emulated. */
const unpackedPackages = (): Promise<string> => cachedFolder('kernel', packages, async (folder) => {
  await runCommand(['sh', '-e', '-c', `cd "$0"
    mmdebstrap --variant=extract --include=${packages.join()} trixie tree
    ln -sfn usr/lib usr/lib64 tree
    find tree/usr/lib/modules -name '*.ko.xz' -exec xz --decompress {} +
    chroot tree /usr/sbin/depmod "$(ls tree/usr/lib/modules)"
    mkdir -p layer/usr/lib
    mv tree/usr/lib/modules layer/usr/lib
    mv tree/boot/vmlinuz-* vmlinuz
    mv tree/usr/bin/busybox busybox
    rm -r tree`, folder], { timeoutMs: buildMsMax });
});

/** The paths of the modules and their dependencies, in the order of loading. */
function loadOrder(modules: string): string[] {
  const lines = readFileSync(join(modules, 'modules.dep'), 'utf8').split('\n');
  // A module without a line is built in.
  const order = earlyModules.flatMap((name) => lines
    .find((line) => line.includes(`/${name}.ko:`))?.split(/:? /).toReversed() ?? []);
  return [...new Set(order.map((path) => join(modules, path.replace(/:$/, ''))))];
}

export async function machineKernel(): Promise<Kernel> {
  const unpacked = await unpackedPackages();
  const init = join(installationRoot, 'lab/machines/emulated/initramfs.sh');
  const inputs = [unpacked, readFileSync(init, 'utf8'), ...earlyModules];
  const built = await cachedFolder('initramfs', inputs, async (folder) => {
    const tree = join(folder, 'tree');
    mkdirSync(join(tree, 'modules'), { recursive: true });
    const [modules = ''] = globSync(join(unpacked, 'layer/usr/lib/modules/*'));
    for (const [index, path] of loadOrder(modules).entries()) {
      cpSync(path, join(tree, 'modules', `${100 + index}-${basename(path)}`));
    }
    cpSync(join(unpacked, 'busybox'), join(tree, 'busybox'));
    cpSync(init, join(tree, 'init'));
    chmodSync(join(tree, 'init'), 0o755);
    await runCommand(['sh', '-c', 'cd "$0" && find . | cpio -o -H newc >../initramfs', tree]);
    rmSync(tree, { recursive: true });
  });
  return {
    image: join(unpacked, 'vmlinuz'), initramfs: join(built, 'initramfs'),
    layer: join(unpacked, 'layer'),
  };
}

if (import.meta.main) await machineKernel();
