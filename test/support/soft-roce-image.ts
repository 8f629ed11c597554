/**
 * A guest that has RoCE in software: Debian's ordinary kernel (the cloud kernel has no rdma_rxe),
 * and this machine's busybox, iproute2, libfabric and verbs.
 */
import { globSync } from 'node:fs';
import { cp, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runCommand } from '../../lab/command.ts';
import { debianKernel } from './debian-kernel.ts';

const modules = ['virtio_pci', 'virtio_net', 'crc32_generic', 'rdma_rxe', 'rdma_ucm'];
/** Patterns; each file goes to the same path in the guest, with the libraries that it needs. */
const hostFiles = [
  '/bin/busybox', '/usr/{,s}bin/rdma', '/usr/lib/x86_64-linux-gnu/libfabric.so.1',
  '/usr/lib/x86_64-linux-gnu/libibverbs/librxe-*.so',
];

/** For `describeWith`. */
export const missingForSoftRoce = (): string[] =>
  hostFiles.filter((pattern) => globSync(pattern).length === 0);

/** Makes an image in `dir` that has `program` as /program and runs the shell script `init`. */
export async function buildSoftRoceImage({ dir, program, init }: {
  readonly dir: string; readonly program: string; readonly init: string;
}): Promise<{ readonly kernel: string; readonly initrd: string }> {
  const kernel = await debianKernel('soft-roce-kernel', modules);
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
