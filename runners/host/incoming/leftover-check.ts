/**
 * Cleans up after a runner that exited while verifying disks: exports and write bitmaps in the VMM,
 * and repair blocks beside it. That verification is not resumed.
 */
import { readdir, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import type { VmName } from '../../../contracts/identity.ts';
import { localDisks } from '../../../contracts/runner.ts';
import { DiskImages } from '../../hypervisor/disk/image-exports.ts';
import type { HostContext } from '../host-context.ts';

/** As native/session/src/target/disk_check.rs names them. */
const rightBlock = /^block-\d+-\d+$/;

/** Requires a VM that has started here and a responsive VMM. Idempotent. */
export async function clearLeftCheck(
  { hypervisor }: Pick<HostContext, 'hypervisor'>, vm: VmName,
): Promise<void> {
  const [{ qmp }, spec, { uid }] = await Promise.all([
    hypervisor.monitor(vm), hypervisor.spec(vm), hypervisor.identity(vm),
  ]);
  const paths = hypervisor.paths(vm);
  const disks = localDisks(spec).map(({ name }) => name);
  await DiskImages.of({ qmp, disks, uid, paths })?.letGo();
  const names = await readdir(paths.runDirectory);
  // The directory is the VMM's own: only names are taken away, nothing is followed.
  await Promise.all(names.filter((name) => rightBlock.test(name))
    .map((name) => unlink(join(paths.runDirectory, name))));
}
