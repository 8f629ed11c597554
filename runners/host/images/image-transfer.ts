/**
 * Brings images to a host that lacks them. It asks a core host's peer port by HTTP over mutual TLS.
 * The transfer is compressed, and resumes after a lost link or a power cut. A host serves only an
 * image that it has offered to the caller, or that a pending VM of the calling edge host names.
 */
import { existsSync } from 'node:fs';
import { mkdir, open, rename, rm, stat, statfs } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { basename, dirname, join } from 'node:path';
import { imagePathsOf } from '../../../contracts/edge/host.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { ImageSources } from '../../../contracts/guest/images.ts';
import { isVmName, type HostName, type VmName } from '../../../contracts/identity.ts';
import { limits } from '../../../contracts/limits.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { formatBytes } from '../../../contracts/units.ts';
import {
  checkpointBytes, etagOf, fileServer, receiveFile, requestFile,
} from '../file-transfer.ts';
import type { FileProtocol, SendFile } from '../file-transfer.ts';
import type { HostContext } from '../host-context.ts';
import type { SidePeers } from '../migration/peer-link.ts';
import { VmMutex } from '../vm/vm-mutex.ts';
import { imageRefused, requireImagePath, withSource } from '../../hypervisor/disk/source-image.ts';
import { flushDirectory } from '../../hypervisor/durable-file.ts';
import { noteFetched, removeUnusedImages, type ImageSweep } from './fetched-images.ts';

const images: FileProtocol = { protocol: 'novacron-images', isCompressed: true };
/** An offset behind the end of any image, which fetches only the headers. */
const endOffset = 10 ** 14;

type Server = Pick<HostContext, 'ledger' | 'config' | 'imageOffers'>;
type Fetcher = Pick<HostContext, 'ledger' | 'config' | 'revoked' | 'log'>;

/** Sends no data, and says nothing to a caller who does not know the version already. */
async function confirmVersion(
  config: Server['config'], etag: string, sourcePath: string, send: SendFile,
): Promise<void> {
  await withSource({ sourcePath, bytesMax: Infinity }, config.imageDirectories, async (file) => {
    if (etagOf(await file.stat()) !== etag) throw new Error('another version');
    await send(file, endOffset);
  }).catch(() => { throw imageRefused(sourcePath, 'that version is not here'); });
}

/** `GET /VM/OFFSET/PATH`, or `GET /-/ETAG/PATH` to ask whether a version is still here. */
async function serve(
  { ledger, config, imageOffers }: Server, from: HostName, url: string, send: SendFile,
): Promise<void> {
  const [, etag, heldPath = ''] = /^\/-\/([\d-]+)(\/.+)$/.exec(url) ?? [];
  if (etag !== undefined) return confirmVersion(config, etag, heldPath, send);
  const [, vm = '', offset = '', sourcePath = ''] = /^\/([^/]+)\/(\d{1,15})(\/.+)$/.exec(url) ?? [];
  const entry = isVmName(vm) ? await ledger.readVm(vm) : null;
  const isPending = entry?.owner === from && entry.pending?.imageHost === config.name
    && imagePathsOf(entry.spec).includes(sourcePath);
  if (!isPending && !imageOffers.has(sourcePath, from)) {
    throw imageRefused(sourcePath, `no pending VM of ${from} needs it; if the runner of `
      + `${config.name} has just restarted, repeat the request`);
  }
  await withSource({ sourcePath, bytesMax: Infinity }, config.imageDirectories,
    (file) => send(file, Number(offset)));
}

/** A core host's handler on the peer port. */
export const imageServer = (server: Server): SidePeers =>
  fileServer(images, (from, url, send) => serve(server, from, url, send));

interface Wanted {
  readonly vm: VmName;
  readonly from: HostName;
  readonly path: string;
  readonly signal: AbortSignal;
  /** Called with the part that has arrived, 0 to 1. */
  readonly onProgress?: (path: string, part: number) => void;
}

/** The version becomes part of a file name. Failure: link/lost. */
function announcementOf({ headers }: IncomingMessage, { from, path }: Wanted) {
  const read = (name: string, form: RegExp): string => {
    const text = String(headers[name]);
    if (form.test(text)) return text;
    throw new CodedError('link/lost', `${from} sent no valid ${name} for ${path}`);
  };
  return {
    etag: read('etag', /^[\d-]{1,40}$/), sizeBytes: Number(read('image-bytes', /^\d{1,14}$/)),
    allocatedBytes: Number(read('allocated-bytes', /^\d{1,14}$/)),
  };
}

async function fetchImage(fetcher: Fetcher, wanted: Wanted): Promise<void> {
  const { vm, path, from, signal } = wanted;
  const request = (offset: number): Promise<IncomingMessage> =>
    requestFile(fetcher, images, { from, url: `/${vm}/${offset}${path}`, signal });
  const directory = dirname(requireImagePath(path, fetcher.config.imageDirectories));
  if (existsSync(path)) return;
  await mkdir(directory, { recursive: true, mode: 0o755 });
  const { etag, sizeBytes, allocatedBytes } =
    announcementOf((await request(endOffset)).destroy(), wanted);
  const partPath = join(directory, `.${basename(path)}.${etag}`);
  const held = await stat(partPath).catch(() => ({ size: 0, blocks: 0 }));
  // Everything below the last boundary that the file exceeds was synced.
  const offset = Math.max(0, Math.ceil(held.size / checkpointBytes) - 1) * checkpointBytes;
  const neededBytes = allocatedBytes - held.blocks * 512 + limits.diskReserveBytes;
  const { bavail, bsize } = await statfs(directory);
  if (neededBytes > bavail * bsize) {
    throw new CodedError('disk/full',
      `${formatBytes(neededBytes)} needed for ${path}, ${formatBytes(bavail * bsize)} free`);
  }
  fetcher.log.info({ path, from, offset }, 'fetching an image');
  const file = await open(partPath, held.size > 0 ? 'r+' : 'w', 0o644);
  try {
    await noteFetched(fetcher.config, partPath, null);
    await file.truncate(offset);
    const response = await request(offset);
    const onProgress = (bytes: number): void => wanted.onProgress?.(path, bytes / sizeBytes);
    const end = response.headers.etag === etag
      ? await receiveFile(response, images, file, { bytesMax: sizeBytes, offset, onProgress })
      : void response.destroy();
    if (end !== sizeBytes) {
      await rm(partPath);
      throw new CodedError('link/lost', `${path} changed on ${from} during the transfer${
        end === null ? `: it exceeds the announced ${sizeBytes} bytes` : ''}`);
    }
  } finally {
    await file.close();
  }
  await rename(partPath, path);
  await flushDirectory(directory);
  await noteFetched(fetcher.config, path, { host: from, etag });
}

/** VMs that share an image wait for one transfer. */
const transfers = new VmMutex<string>();

/**
 * Fetches the VM's missing images to the paths that its spec names, where later VMs find them too.
 * Failures: vm/image-refused, disk/full, and host/unreachable or link/lost, which may pass.
 */
export async function fetchImages(
  fetcher: Fetcher,
  { imageSources = {}, ...wanted }:
    Omit<Wanted, 'from' | 'path'> & { readonly imageSources: ImageSources | undefined },
): Promise<void> {
  for (const [path, from] of Object.entries(imageSources)) {
    await transfers.take(path, () => fetchImage(fetcher, { ...wanted, from, path }))
      .catch((error: unknown) => {
        wanted.signal.throwIfAborted();
        throw error;
      });
  }
}

/** Applies the retention of fetched images. */
export const tidyImages = (
  context: Fetcher & Pick<ImageSweep, 'hypervisor'>, nowMs: number,
): Promise<void> => removeUnusedImages({
  ledger: context.ledger, log: context.log, config: context.config, hypervisor: context.hypervisor,
  isHeldBy: (from, path, etag) => requestFile(context, images, { from, url: `/-/${etag}${path}` })
    .then((response) => response.destroy().headers.etag === etag, () => false),
}, nowMs);

/** The sources of an edge host's pending VM. */
export const pendingImages = ({ spec, pending }: VmEntry): ImageSources => Object.fromEntries(
  imagePathsOf(spec).flatMap((path) => (pending?.imageHost ? [[path, pending.imageHost]] : [])));
