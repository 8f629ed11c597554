/**
 * Carries a VM's kernel, initrd or firmware to a target that has no equal file. The target asks the
 * source's peer port by HTTP over mutual TLS. The source serves only the target that the ledger
 * names for the VM's open migration.
 */
import { open } from 'node:fs/promises';
import { CodedError } from '../../../contracts/failures.ts';
import { codedErrorOf } from '../../../contracts/foreign-errors.ts';
import { isVmName } from '../../../contracts/identity.ts';
import type { RunningVm } from '../../../contracts/runner.ts';
import {
  bootFileBytesMax, bootFileNames, type FetchBootFile,
} from '../../hypervisor/boot-files.ts';
import { connectToHost, fileServer, receiveFile, requestFile } from '../file-transfer.ts';
import type { HostContext } from '../host-context.ts';
import type { SidePeers } from '../migration/peer-link.ts';

const bootFiles = { protocol: 'novacron-boot-files', isCompressed: false, timeoutMs: 5_000 };

type Source = Pick<HostContext, 'hypervisor' | 'ledger'>;
type Target = Pick<HostContext, 'hypervisor' | 'ledger' | 'config' | 'revoked'>;

/** The source's handler on the peer port: `GET /VM/NAME`. */
export const bootFileServer = ({ hypervisor, ledger }: Source): SidePeers =>
  fileServer(bootFiles, async (from, url, send) => {
    const [, vm = '', wanted] = url.split('/');
    const entry = isVmName(vm) ? await ledger.readVm(vm) : null;
    const name = entry?.phase === 'preparing' && entry.target === from
      ? bootFileNames(entry.spec.boot).find((one) => one === wanted) : undefined;
    if (entry === null || name === undefined) {
      throw new CodedError('vm/image-refused', `no open migration to ${from} needs that file`);
    }
    const file = await open(hypervisor.paths(entry.vm)[name]);
    await send(file, 0).finally(() => file.close());
  });

/** Returns the target's way to download the boot files of a VM from its source. */
export const bootFileFetcher = (target: Target, running: RunningVm): FetchBootFile =>
  async ({ name, sizeBytes }, path) => {
    // The source states the size, and `Math.min` would make NaN of one that is no number.
    const bytesMax = sizeBytes < bootFileBytesMax ? sizeBytes : bootFileBytesMax;
    const url = `/${running.name}/${name}`;
    try {
      const file = await open(path, 'wx', 0o600);
      const end = await requestFile(target, bootFiles, { from: running.host, url })
        .then((response) => receiveFile(response, bootFiles, file, { bytesMax }))
        .finally(() => file.close());
      if (end === null) throw new CodedError('link/lost', `it has more than ${bytesMax} bytes`);
    } catch (error) {
      throw new CodedError('preflight/boot-file',
        `fetching the ${name} from ${running.host}: ${codedErrorOf(error).detail}`, error);
    }
  };

/** Returns why this host cannot get the VM's boot files, or null. Changes nothing. */
export async function bootFileObstacle(target: Target, running: RunningVm): Promise<string | null> {
  let missing: readonly string[] = [];
  try {
    missing = await target.hypervisor.missingBootFiles(running);
    if (missing.length > 0) (await connectToHost(target, running.host, bootFiles)).destroy();
    return null;
  } catch (error) {
    const { detail } = codedErrorOf(error);
    return missing.length === 0 ? detail : `${target.config.name} does not have the VM's `
      + `${missing.join(' and ')} and cannot reach the peer port of ${running.host}: ${detail}`;
  }
}
