/** What a target refuses of a stopped VM's files. Their digest proves only that they are equal. */
import { basename } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import { localDisks, type VmSpec } from '../../../contracts/runner.ts';
import { otherFileOfQcow2 } from '../../../lib/image/header.ts';
import { bootFileBytesMax } from '../../hypervisor/boot-files.ts';
import { diskPath, type VmPaths } from '../../hypervisor/vm-directory.ts';
import { filesOf, openRegular } from './vm-files.ts';

/** The runner reads some files whole, but no disk. */
export function requireFileSizes(paths: VmPaths, spec: VmSpec, sizes: readonly number[]): void {
  const files = filesOf(paths, spec);
  if (files.length !== sizes.length) {
    throw new CodedError('link/refused', `${sizes.length} files offered, not ${files.length}`);
  }
  const large =
    files.find((_, at) => at >= localDisks(spec).length && sizes[at]! > bootFileBytesMax);
  if (large === undefined) return;
  throw new CodedError('link/refused',
    `the offered ${basename(large.path)} has more than ${bootFileBytesMax} bytes`);
}

/** QEMU would show the guest any file of this host that a header names. */
export async function requireStandaloneDisks(paths: VmPaths, spec: VmSpec): Promise<void> {
  for (const { name } of localDisks(spec).filter(({ format }) => format === 'qcow2')) {
    const file = await openRegular(diskPath(paths, name));
    const { buffer } = await file.read(Buffer.alloc(80)).finally(() => file.close());
    const otherFile = otherFileOfQcow2(buffer);
    if (otherFile === null) continue;
    throw new CodedError('vm/image-refused', `the disk ${name} of ${spec.name} has ${otherFile}`);
  }
}
