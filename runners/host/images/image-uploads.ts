/** Takes an image from an operator's connection, or deletes one. */
import type { Socket } from 'node:net';
import type { ImageRequest } from '../../../client/host-socket.ts';
import { removeImage, storeImage } from '../../../client/vm-import/images.ts';
import { freeBytes, full, writeWithinSpace } from '../../../client/vm-import/local-files.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { mib } from '../../../contracts/units.ts';
import { encodeLine } from '../../../lib/rpc/exchange.ts';
import type { HostContext } from '../host-context.ts';
import { noteUpload } from './fetched-images.ts';

const idleMsMax = 120_000;

/** Reports each MiB, so that the sender can show progress and limit what is on its way. */
async function* receive(socket: Socket, sizeBytes: number): AsyncGenerator<Buffer> {
  let [receivedBytes, reportedBytes] = [0, 0];
  socket.setTimeout(idleMsMax, () => socket.destroy());
  for await (const chunk of socket.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    receivedBytes += chunk.length;
    if (receivedBytes > sizeBytes) break;
    yield chunk;
    const isWhole = receivedBytes === sizeBytes;
    if (!isWhole && receivedBytes - reportedBytes < mib) continue;
    socket.write(encodeLine({ receivedBytes }));
    reportedBytes = receivedBytes;
    if (isWhole) return void socket.setTimeout(0);
  }
  throw new CodedError('vm/image-refused', `${receivedBytes} bytes came instead of ${sizeBytes}`);
}

export async function changeImages(
  { config, ledger, host }: HostContext, request: ImageRequest, socket: Socket,
): Promise<unknown> {
  const { imageDirectories } = config;
  if (request.op === 'delete-image') return removeImage(imageDirectories, ledger, request.path);
  const [directory] = imageDirectories;
  if (directory === undefined) throw new CodedError('host/files', `${host} has no image directory`);
  const left = new AbortController();
  socket.once('close', () => left.abort());
  return storeImage(directory, { ...request, signal: left.signal }, async (partial) => {
    if (request.sizeBytes > await freeBytes(directory)) throw full(directory);
    await noteUpload(config, partial);
    socket.write(encodeLine({ version: 1, ok: true }));
    // Only a socket that is read notices that its peer has left.
    await writeWithinSpace(receive(socket, request.sizeBytes), partial, left.signal)
      .finally(() => socket.resume());
  });
}
