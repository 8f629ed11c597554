/** The directory of a new repository. Under systemd this server is not root, and asks for it. */
import { existsSync } from 'node:fs';
import { access, constants, readdir, stat, statfs } from 'node:fs/promises';
import { connect } from 'node:net';
import { dirname } from 'node:path';
import { text } from 'node:stream/consumers';
import { createdNotice } from '../../../client/recovery/add-repository.ts';
import { CodedError } from '../../../contracts/failures.ts';
import {
  isForeignEntry, isShared, notOwnedCause, repositoryGroup, sharedMode,
} from '../../../lib/repository/shared-directory.ts';

/** As in novacron-directory.socket. */
const socketPath = '/run/novacron-directory.sock';
const answerMsMax = 30_000;
/** NFS_SUPER_MAGIC in statfs(2). */
const nfsType = 0x6969;

/** Returns why the service refused, or '' if it did not or is not in use. */
async function requestDirectory(path: string): Promise<string> {
  if (process.getuid?.() === 0 || !existsSync(socketPath)) return '';
  return text(connect({ path: socketPath, signal: AbortSignal.timeout(answerMsMax) }).end(path))
    .catch(() => 'novacron-directory@.service did not answer');
}

/** If a file server refuses root, `novacron repository add` cannot help either. */
async function squashAdvice(path: string, obstacle: string): Promise<string | null> {
  if (!obstacle.startsWith(notOwnedCause)) return null;
  const found = await statfs(path).catch(() => statfs(dirname(path))).catch(() => null);
  return found?.type !== nfsType ? null : `Root may not set up ${path}, probably because its NFS `
    + 'export has root_squash. On the file server, create the directory if it is missing, and run '
    + `\`chown nobody:${repositoryGroup.gid}\` and \`chmod ${sharedMode.toString(8)}\` on it. `
    + 'If the export has an anonuid, use that instead of nobody';
}

/** Returns warnings. */
export async function prepareDirectory(repository: string, path: string): Promise<string[]> {
  const before = await stat(path).catch(() => null);
  const obstacle =
    before && isShared(before, process.getgid!()) ? '' : await requestDirectory(path);
  const advice = await squashAdvice(path, obstacle);
  const names = await access(path, constants.W_OK).then(() => readdir(path)).catch(({ code }) => {
    if (advice !== null) throw new CodedError('input/invalid', advice);
    const cause = obstacle ? `cannot be set up: ${obstacle}` : `${code === 'ENOENT'
      ? 'does not exist on the machine of' : 'cannot be written by'} the API server`;
    throw new CodedError('input/invalid', `${path} ${cause}. Check that it is mounted, choose `
      + 'another directory, or run `novacron repository add` as root');
  });
  if (names.some(isForeignEntry)) {
    throw new CodedError('input/invalid', `${path} holds other files; choose an empty one`);
  }
  if (before === null) return [createdNotice(repository, path)];
  if (advice !== null) return [advice];
  return obstacle === '' ? [] : [`The services may be unable to read what hosts write in ${path}, `
    + `because ${obstacle}. Run \`novacron repository add\` as root to set its permissions`];
}
