/** Names the files of a stopped VM for `vm export`, which copies them itself. */
import { stat } from 'node:fs/promises';
import type { LocalVmFiles } from '../../../client/host-socket.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { sharedDisks } from '../../../contracts/runner.ts';
import { keepInstalledFirmware, usesUefi } from '../../hypervisor/boot-files.ts';
import { requireRestoreComplete } from '../../hypervisor/disk/restore-record.ts';
import { plainCopy } from '../../hypervisor/hardware/state-files.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import { diskPath } from '../../hypervisor/vm-directory.ts';

/** Failures: input/invalid, migration/open, and that of a restore that still fills the disks. */
export async function stoppedFiles(
  hypervisor: Hypervisor, { vm, phase, desired }: VmEntry,
): Promise<LocalVmFiles> {
  if (phase !== 'owned') throw new CodedError('migration/open', `${vm} is ${phase}`);
  if (desired !== 'stopped' || await hypervisor.vmmPid(vm) !== null) {
    throw new CodedError('input/invalid', `${vm} is not stopped; run \`novacron vm stop ${vm}\``);
  }
  await hypervisor.keys.unlock(vm);
  const [spec, { incarnation, uid }] =
    await Promise.all([hypervisor.spec(vm), hypervisor.identity(vm)]);
  if (sharedDisks(spec).length > 0) {
    throw new CodedError('input/invalid', `${vm} has shared volumes; export a copy from `
      + `\`novacron restore ${vm} --point latest --as COPY\`, which has local disks`);
  }
  const paths = hypervisor.paths(vm);
  requireRestoreComplete(vm, paths);
  const { boot, disks } = spec;
  if (usesUefi(boot)) await keepInstalledFirmware(hypervisor.config, boot, { paths, uid });
  const files = Object.fromEntries(
    disks.map(({ name }) => [`disk-${name}`, diskPath(paths, name)]));
  const { kernel, initrd, firmware, seed, firmwareVars: nvram, tpmState: tpm } = paths;
  for (const [name, path] of Object.entries({ kernel, initrd, firmware, seed, nvram, tpm })) {
    if ((await stat(path).catch(() => null))?.size) files[name] = path;
  }
  if (!spec.encrypted) return { spec, incarnation, files };
  const small = { seed: 'seed', nvram: 'firmwareVars', tpm: 'tpmState' } as const;
  for (const [name, file] of Object.entries(small)) {
    const copy = await plainCopy(paths, file, name);
    if (copy !== null) files[name] = copy;
  }
  return { spec, incarnation, files, encryption: { keyPath: paths.key, uid } };
}
