/** The directory of a new repository. Under systemd this server is not root, and asks for it. */
import { existsSync } from 'node:fs';
import { access, constants, readdir, stat } from 'node:fs/promises';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { createdNotice } from '../../../client/recovery/add-repository.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { isForeignEntry, isShared } from '../../../lib/repository/shared-directory.ts';

/** As in novacron-directory.socket. */
const socketPath = '/run/novacron-directory.sock';
const answerMsMax = 30_000;

/** Returns why the service refused, or '' if it did not or is not in use. */
async function requestDirectory(path: string): Promise<string> {
  if (process.getuid?.() === 0 || !existsSync(socketPath)) return '';
  return text(connect({ path: socketPath, signal: AbortSignal.timeout(answerMsMax) }).end(path))
    .catch(() => 'novacron-directory@.service did not answer');
}

/** Returns warnings. */
export async function prepareDirectory(repository: string, path: string): Promise<string[]> {
  const before = await stat(path).catch(() => null);
  const obstacle =
    before && isShared(before, process.getgid!()) ? '' : await requestDirectory(path);
  const names = await access(path, constants.W_OK).then(() => readdir(path)).catch(({ code }) => {
    const cause = obstacle ? `cannot be set up: ${obstacle}` : `${code === 'ENOENT'
      ? 'does not exist on the machine of' : 'cannot be written by'} the API server`;
    throw new CodedError('input/invalid', `${path} ${cause}. Check that it is mounted, choose `
      + 'another directory, or run `novacron repository add` as root');
  });
  if (names.some(isForeignEntry)) {
    throw new CodedError('input/invalid', `${path} holds other files; choose an empty one`);
  }
  if (before === null) return [createdNotice(repository, path)];
  return obstacle === '' ? [] : [`The services may be unable to read what hosts write in ${path}, `
    + `because ${obstacle}. Run \`novacron repository add\` as root to set its permissions`];
}
