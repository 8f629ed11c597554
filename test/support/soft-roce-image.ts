/**
 * A guest that has RoCE in software: Debian's ordinary kernel (the cloud kernel has no rdma_rxe),
 * and this machine's busybox, iproute2, libfabric and verbs.
 */
import { globSync } from 'node:fs';
import { cp, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { runCommand } from '../../lab/command.ts';
import { buildMsMax, buildOnce } from './build-once.ts';

const kernelPackage = ['--include=linux-image-amd64', 'bookworm'];
const modules = ['virtio_pci', 'virtio_net', 'crc32_generic', 'rdma_rxe', 'rdma_ucm'];
/** Patterns; each file goes to the same path in the guest, with the libraries that it needs. */
const hostFiles = [
  '/bin/busybox', '/usr/{,s}bin/rdma', '/usr/lib/x86_64-linux-gnu/libfabric.so.1',
  '/usr/lib/x86_64-linux-gnu/libibverbs/librxe-*.so',
];

/** For `describeWith`. */
export const missingForSoftRoce = (): string[] =>
  hostFiles.filter((pattern) => globSync(pattern).length === 0);

/** Leaves `vmlinuz`, and `modules/` with names in the order of loading. */
async function fetchKernel(folder: string): Promise<void> {
  const tree = join(folder, 'tree');
  await runCommand(
    ['mmdebstrap', '--variant=extract', ...kernelPackage, tree], { timeoutMs: buildMsMax });
  await cp(globSync(`${tree}/boot/vmlinuz-*`)[0] ?? 'vmlinuz', join(folder, 'vmlinuz'));
  const all = new Map(
    globSync(`${tree}/lib/modules/**/*.ko`).map((path) => [basename(path, '.ko'), path]));
  const taken = new Set<string>();
  const take = async (name: string): Promise<void> => {
    if (taken.has(name)) return;
    const path = all.get(name) ?? `${name}.ko`;
    const needs = /depends=([\w,-]+)/.exec(await readFile(path, 'latin1'))?.[1]?.split(',') ?? [];
    for (const need of needs) await take(need);
    await cp(path, join(folder, `modules/${100 + taken.add(name).size}-${name}.ko`));
  };
  for (const name of modules) await take(name);
  await rm(tree, { recursive: true });
}

/** Makes an image in `dir` that has `program` as /program and runs the shell script `init`. */
export async function buildSoftRoceImage({ dir, program, init }: {
  readonly dir: string; readonly program: string; readonly init: string;
}): Promise<{ readonly kernel: string; readonly initrd: string }> {
  const kernel = await buildOnce('soft-roce-kernel', [...kernelPackage, ...modules], fetchKernel);
  const [root, initrd] = [join(dir, 'root'), join(dir, 'initrd')];
  const files = globSync(hostFiles);
  // A static busybox needs none, which ldd takes for a failure.
  const needs = await runCommand(['sh', '-c', 'ldd "$@" || :', '-', program, ...files]);
  const libraries = needs.match(/\/\S+(?= \(0x)/g) ?? [];
  for (const path of new Set([...files, ...libraries, '/etc/libibverbs.d/rxe.driver'])) {
    await cp(path, join(root, path), { dereference: true });
  }
  await cp(join(kernel, 'modules'), join(root, 'modules'), { recursive: true });
  await cp(program, join(root, 'program'));
  for (const name of ['proc', 'sys', 'dev']) await mkdir(join(root, name));
  await writeFile(join(root, 'init'), `#!/bin/busybox sh\n${init}`, { mode: 0o755 });
  await runCommand(['sh', '-c', 'cd "$0" && find . | cpio -o -H newc > "$1"', root, initrd]);
  return { kernel: join(kernel, 'vmlinuz'), initrd };
}
