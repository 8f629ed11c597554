/**
 * Brings images to a host that lacks them. It asks a core host's peer port by HTTP over mutual TLS.
 * The transfer is compressed, and resumes after a lost link or a power cut. A host serves only an
 * image that it has offered to the caller, or that a pending VM of the calling edge host names.
 */
import { existsSync } from 'node:fs';
import { mkdir, open, rename, rm, stat, statfs, type FileHandle } from 'node:fs/promises';
import { createServer, get, type IncomingMessage, type ServerResponse } from 'node:http';
import { basename, dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createZstdCompress, createZstdDecompress } from 'node:zlib';
import { imagePathsOf } from '../../../contracts/edge/host.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { codedErrorOf } from '../../../contracts/foreign-errors.ts';
import type { ImageSources } from '../../../contracts/guest/images.ts';
import { isVmName, type HostName, type VmName } from '../../../contracts/identity.ts';
import { limits } from '../../../contracts/limits.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { formatBytes, kib, mib } from '../../../contracts/units.ts';
import { connectTls } from '../../../lib/pki/tls.ts';
import type { HostContext } from '../host-context.ts';
import type { SidePeers } from '../migration/peer-link.ts';
import { VmMutex } from '../vm/vm-mutex.ts';
import { imageRefused, requireImagePath, withSource } from '../../hypervisor/disk/source-image.ts';
import { flushDirectory } from '../../hypervisor/durable-file.ts';

const protocol = 'novacron-images';
const idleTimeoutMs = 30_000;
/** The partial file is synced at every multiple of this, and resumes at the last one. */
const checkpointBytes = 8 * mib;
/** The unit of holes. It divides `checkpointBytes`. */
const zeros = Buffer.alloc(256 * kib);
/** An offset behind the end of any image, which fetches only the headers. */
const endOffset = 10 ** 14;

type Server = Pick<HostContext, 'ledger' | 'config' | 'imageOffers'>;
type Fetcher = Pick<HostContext, 'ledger' | 'config' | 'revoked' | 'log'>;

/** `GET /VM/OFFSET/PATH`. The headers identify the version of the file. */
async function serve(
  { ledger, config, imageOffers }: Server, from: HostName, url: string, response: ServerResponse,
): Promise<void> {
  const [, vm = '', offset = '', sourcePath = ''] = /^\/([^/]+)\/(\d{1,15})(\/.+)$/.exec(url) ?? [];
  const entry = isVmName(vm) ? await ledger.readVm(vm) : null;
  const isPending = entry?.owner === from && entry.pending?.imageHost === config.name
    && imagePathsOf(entry.spec).includes(sourcePath);
  if (!isPending && !imageOffers.has(sourcePath, from)) {
    throw imageRefused(sourcePath, `no pending VM of ${from} needs it; if the runner of `
      + `${config.name} has just restarted, repeat the request`);
  }
  await withSource({ sourcePath, bytesMax: Infinity }, config.imageDirectories, async (file) => {
    const { size, blocks, ctimeMs } = await file.stat();
    response.writeHead(200, {
      etag: `${size}-${Math.floor(ctimeMs)}`, 'image-bytes': size, 'allocated-bytes': blocks * 512,
    }).flushHeaders();
    const data = file.createReadStream(
      { start: Number(offset), autoClose: false, highWaterMark: mib });
    await pipeline(data, createZstdCompress({ chunkSize: mib }), response)
      .finally(() => data.destroy());
  });
}

/** A core host's handler on the peer port. */
export const imageServer = (server: Server): SidePeers => ({
  protocol,
  take(socket, from) {
    createServer((request, response) => {
      serve(server, from, request.url ?? '', response).catch((error: unknown) => {
        if (response.headersSent) return void socket.destroy();
        const { code, detail } = codedErrorOf(error);
        response.writeHead(code === 'vm/image-refused' ? 404 : 503, encodeURI(detail)).end();
      });
    }).setTimeout(idleTimeoutMs).emit('connection', socket);
  },
});

interface Wanted {
  readonly vm: VmName;
  readonly from: HostName;
  readonly path: string;
  readonly signal: AbortSignal;
  /** Called with the part that has arrived, 0 to 1. */
  readonly onProgress?: (path: string, part: number) => void;
}

async function request(
  { ledger, config, revoked }: Fetcher, { vm, from, path, signal }: Wanted, offset: number,
): Promise<IncomingMessage> {
  const facts = (await ledger.listHosts()).find((host) => host.facts.name === from)?.facts;
  if (facts === undefined) throw new CodedError('host/unknown', from);
  const socket = await connectTls({
    host: facts.migrationAddress, port: facts.peerPort, protocol, material: config.tls, revoked,
    expected: [{ role: 'host', name: from }],
  });
  socket.setTimeout(idleTimeoutMs, () => socket.destroy());
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get({ createConnection: () => socket, path: `/${vm}/${offset}${path}`, signal }, resolve)
      .on('error', (error) => reject(new CodedError('link/lost', `${from}: ${error.message}`)));
  });
  if (response.statusCode === 200) return response;
  response.destroy();
  throw new CodedError(response.statusCode === 404 ? 'vm/image-refused' : 'link/lost',
    `on ${from}, ${decodeURI(response.statusMessage ?? '')}`);
}

/** Writes the stream from `offset` on and leaves holes for zeros. Returns its end. */
async function receive(
  response: IncomingMessage, file: FileHandle, offset: number, { path, onProgress }: Wanted,
): Promise<number> {
  let position = offset;
  const decompress = createZstdDecompress({ chunkSize: mib });
  await pipeline(response, decompress, async (chunks: AsyncIterable<Buffer>) => {
    for await (const chunk of chunks) {
      for (let rest = chunk; rest.length > 0;) {
        const part = rest.subarray(0, zeros.length - position % zeros.length);
        if (!part.equals(zeros.subarray(0, part.length))) {
          const { bytesWritten } = await file.write(part, 0, part.length, position);
          if (bytesWritten < part.length) throw new CodedError('disk/full', 'writing an image');
        }
        [position, rest] = [position + part.length, rest.subarray(part.length)];
        if (position % checkpointBytes === 0) await file.datasync();
      }
      onProgress?.(path, position / Number(response.headers['image-bytes']));
    }
  });
  return position;
}

async function fetchImage(fetcher: Fetcher, wanted: Wanted): Promise<void> {
  const { path, from } = wanted;
  const directory = dirname(requireImagePath(path, fetcher.config.imageDirectories));
  if (existsSync(path)) return;
  await mkdir(directory, { recursive: true, mode: 0o755 });
  const { headers } = (await request(fetcher, wanted, endOffset)).destroy();
  const partPath = join(directory, `.${basename(path)}.${headers.etag?.replace(/[^\d-]/g, '')}`);
  const held = await stat(partPath).catch(() => ({ size: 0, blocks: 0 }));
  // Everything below the last boundary that the file exceeds was synced.
  const offset = Math.max(0, Math.ceil(held.size / checkpointBytes) - 1) * checkpointBytes;
  const neededBytes =
    Number(headers['allocated-bytes']) - held.blocks * 512 + limits.diskReserveBytes;
  const { bavail, bsize } = await statfs(directory);
  if (neededBytes > bavail * bsize) {
    throw new CodedError('disk/full',
      `${formatBytes(neededBytes)} needed for ${path}, ${formatBytes(bavail * bsize)} free`);
  }
  fetcher.log.info({ path, from, offset }, 'fetching an image');
  const file = await open(partPath, held.size > 0 ? 'r+' : 'w', 0o644);
  try {
    await file.truncate(offset);
    const response = await request(fetcher, wanted, offset);
    const end = response.headers.etag === headers.etag
      ? await receive(response, file, offset, wanted) : void response.destroy();
    if (end !== Number(headers['image-bytes'])) {
      await rm(partPath);
      throw new CodedError('link/lost', `${path} changed on ${from} during the transfer`);
    }
    await file.truncate(end);
    await file.sync();
  } finally {
    await file.close();
  }
  await rename(partPath, path);
  await flushDirectory(directory);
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

/** The sources of an edge host's pending VM. */
export const pendingImages = ({ spec, pending }: VmEntry): ImageSources => Object.fromEntries(
  imagePathsOf(spec).flatMap((path) => (pending?.imageHost ? [[path, pending.imageHost]] : [])));
