/** Page blobs and signed reads of snapshots and logs, after the Blob service's REST reference. */
import { createHash } from 'node:crypto';
import { rmSync } from 'node:fs';
import {
  copyFile, createFile, differingBlocks, digestBlocks, readAt, writeAt,
} from '../disk-files.ts';
import type { WireRequest } from '../test-cloud.ts';
import { randomHex, refuse, xml } from '../world.ts';
import type { Answer, Dialect, Route, World } from '../world.ts';

export const storageAccount = 'testaccount';
const pageBytes = 4_096;
const mib = 2 ** 20;

const dialect: Dialect = {
  faults: {
    'throttle': [503, 'ServerBusy', 'The server is currently unable to receive requests.'],
    'server-error': [500, 'InternalError', 'The server encountered an internal error.'],
    'expired': [401, 'InvalidAuthenticationInfo', 'Server failed to authenticate the request.'],
    'denied': [403, 'AuthorizationPermissionMismatch', 'This request is not authorized.'],
  },
  render: ({ status, code, message }) => ({
    status, headers: { 'x-ms-error-code': code, 'content-type': 'application/xml' },
    body: xml('Error', { Code: code, Message: message }),
  }),
};

interface Blob {
  readonly file: string;
  readonly sizeBytes: number;
  metadata: Record<string, string>;
  copyStatus?: 'pending' | 'success';
}

/** What a signed URL leads to: a disk with its footer, or a text. */
export type Signed = { file: string; sizeBytes: number; lineage: string } | (() => Buffer);

const md5Of = (data: Buffer): string => createHash('md5').update(data).digest('base64');
const xmlAnswer = (tag: string, value: object): Answer =>
  ({ headers: { 'content-type': 'application/xml' }, body: xml(tag, value, true) });

const metadataIn = ({ headers }: WireRequest): Record<string, string> => Object.fromEntries(
  Object.entries(headers).flatMap(([name, value = '']) =>
    (name.startsWith('x-ms-meta-') ? [[name.slice(10), value]] : [])));

function rangeIn({ headers }: WireRequest, sizeBytes: number): { offset: number; length: number } {
  const [, first = 0, last = sizeBytes - 1] =
    /^bytes=(\d+)-(\d+)?$/.exec(headers['x-ms-range'] ?? '') ?? [];
  if (Number(last) >= sizeBytes) refuse(416, 'InvalidPageRange', 'The range is outside the blob.');
  return { offset: Number(first), length: Number(last) - Number(first) + 1 };
}

export class BlobService {
  /** By path: /account/container/name. */
  readonly blobs = new Map<string, Blob>();
  /** By signature. */
  readonly signed = new Map<string, Signed>();
  readonly #containers = new Set<string>();
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  sign(target: Signed): { url: string; signature: string } {
    const signature = randomHex(32);
    this.signed.set(signature, target);
    return { signature, url: `${this.#world.endpoint}/signed/disk/abcd?sr=b&sig=${signature}` };
  }

  find = (url: URL): Blob => this.blobs.get(url.pathname)
    ?? refuse(404, 'BlobNotFound', 'The specified blob does not exist.');

  route(request: WireRequest): Route {
    const { method, url, headers } = request;
    const comp = url.searchParams.get('comp');
    if (url.searchParams.has('sig')) {
      const [operation, run] = comp === 'pagelist'
        ? ['GetPageRanges', () => this.#pageRanges(request)]
        : ['GetBlob', () => this.#get(request)];
      return { operation, run, dialect, permissions: null };
    }
    const container = url.pathname.split('/')[2] ?? '';
    const route = (operation: string, right: string, run: Route['run']): Route => ({
      operation, dialect,
      permissions: [`Microsoft.Storage/storageAccounts/blobServices/containers/${right}`],
      run: () => (operation === 'CreateContainer' || this.#containers.has(container) ? run()
        : refuse(404, 'ContainerNotFound', 'The specified container does not exist.')),
    });
    if (comp === 'list') return route('ListBlobs', 'blobs/read', () => this.#list(url));
    if (url.searchParams.has('restype')) {
      return method !== 'PUT' ? route('GetContainerProperties', 'read', () => ({}))
        : route('CreateContainer', 'write', () => this.#createContainer(container));
    }
    if (method === 'HEAD') return route('GetBlobProperties', 'blobs/read', () => this.#head(url));
    if (method === 'DELETE') return route('DeleteBlob', 'blobs/delete', () => this.#delete(url));
    if (comp === 'page') return route('PutPage', 'blobs/write', () => this.#putPage(request));
    if (comp === 'metadata') {
      return route('SetBlobMetadata', 'blobs/write', () => {
        this.find(url).metadata = metadataIn(request);
        return {};
      });
    }
    return route(headers['x-ms-copy-source'] === undefined ? 'PutBlob' : 'CopyBlob', 'blobs/write',
      () => this.#create(request));
  }

  #createContainer(name: string): Answer {
    if (this.#containers.has(name)) refuse(409, 'ContainerAlreadyExists', 'It already exists.');
    this.#containers.add(name);
    return { status: 201 };
  }

  /** Without a condition it replaces an existing blob. */
  #create(request: WireRequest): Answer {
    const { url, headers } = request;
    if (headers['if-none-match'] === '*' && this.blobs.has(url.pathname)) {
      refuse(409, 'BlobAlreadyExists', 'The specified blob already exists.');
    }
    const sourceUrl = headers['x-ms-copy-source'];
    const source = sourceUrl === undefined ? undefined : this.find(new URL(sourceUrl));
    const sizeBytes = source?.sizeBytes ?? Number(headers['x-ms-blob-content-length']);
    if (sizeBytes % 512 !== 0 || sizeBytes > 8 * 2 ** 40) {
      refuse(400, 'InvalidHeaderValue', 'A page blob has up to 8 TiB in pages of 512 bytes.');
    }
    const given = metadataIn(request);
    const metadata = Object.keys(given).length > 0 ? given : source?.metadata ?? {};
    const blob: Blob = { file: this.#world.newPath(), sizeBytes, metadata };
    this.blobs.set(url.pathname, blob);
    createFile(blob.file, sizeBytes);
    if (source === undefined) return { status: 201 };
    blob.copyStatus = 'pending';
    void this.#world.later(() => copyFile(source.file, blob.file))
      .then(() => { blob.copyStatus = 'success'; });
    return {
      status: 202, headers: { 'x-ms-copy-id': randomHex(8), 'x-ms-copy-status': 'pending' },
    };
  }

  #putPage(request: WireRequest): Answer {
    const { url, headers, body } = request;
    const { file, sizeBytes, copyStatus } = this.find(url);
    if (copyStatus === 'pending') refuse(409, 'PendingCopyOperation', 'A copy is pending.');
    const { offset, length } = rangeIn(request, sizeBytes);
    const isClear = headers['x-ms-page-write'] === 'clear';
    if (offset % 512 !== 0 || length % 512 !== 0 || body.length !== (isClear ? 0 : length)) {
      refuse(416, 'InvalidPageRange', 'The page range specified is invalid.');
    }
    if (body.length > 4 * mib) refuse(413, 'RequestBodyTooLarge', 'The limit is 4 MiB.');
    if ((headers['content-md5'] ?? md5Of(body)) !== md5Of(body)) {
      refuse(400, 'Md5Mismatch', 'The MD5 value does not match.');
    }
    writeAt(file, offset, isClear ? Buffer.alloc(length) : body);
    return { status: 201 };
  }

  #head(url: URL): Answer {
    const { sizeBytes, metadata, copyStatus } = this.find(url);
    const headers = Object.entries(metadata).map(([name, value]) => [`x-ms-meta-${name}`, value]);
    return {
      headers: {
        ...Object.fromEntries(headers), 'content-length': sizeBytes, 'x-ms-blob-type': 'PageBlob',
        ...copyStatus && { 'x-ms-copy-status': copyStatus },
      },
    };
  }

  #delete(url: URL): Answer {
    const { file } = this.find(url);
    void this.#world.idle().then(() => rmSync(file, { force: true }));
    this.blobs.delete(url.pathname);
    return { status: 202 };
  }

  #list({ pathname, searchParams: query }: URL): Answer {
    const matches = [...this.blobs]
      .filter(([path]) => path.startsWith(`${pathname}/${query.get('prefix') ?? ''}`));
    const { items, next = '' } = this.#world.page(matches, query.get('marker'));
    const Blob = items.map(([path, { metadata, sizeBytes }]) => ({
      Name: path.slice(pathname.length + 1), Properties: { 'Content-Length': sizeBytes },
      Metadata: query.get('include')?.includes('metadata') ? metadata : undefined,
    }));
    return xmlAnswer('EnumerationResults', { Blobs: { Blob }, NextMarker: next });
  }

  #target = (url: URL): Signed => this.signed.get(url.searchParams.get('sig') ?? '')
    ?? refuse(403, 'AuthenticationFailed', 'The signature is not valid.');

  #get(request: WireRequest): Answer {
    const target = this.#target(request.url);
    const headers = { etag: '"0x1"' };
    if (typeof target === 'function') {
      const text = target();
      return { headers, body: Buffer.concat([text], Math.ceil((text.length + 1) / 512) * 512) };
    }
    const { offset, length } = rangeIn(request, target.sizeBytes + 512);
    const body = readAt(target.file, offset, length);
    const hasMd5 = request.headers['x-ms-range-get-content-md5'] === 'true';
    if (hasMd5 && length > 4 * mib) refuse(400, 'OutOfRangeInput', 'An MD5 covers up to 4 MiB.');
    return {
      status: 206, body, headers: { ...headers, ...hasMd5 && { 'content-md5': md5Of(body) } },
    };
  }

  async #pageRanges(request: WireRequest): Promise<Answer> {
    const previousUrl = request.headers['x-ms-previous-snapshot-url'];
    const disk = this.#target(request.url);
    const previous = previousUrl === undefined ? undefined : this.#target(new URL(previousUrl));
    if (typeof disk === 'function' || typeof previous === 'function'
      || (previous && previous.lineage !== disk.lineage)) {
      refuse(409, 'PreviousSnapshotNotFound', 'The snapshots are not of the same disk.');
    }
    const { offset, length } = rangeIn(request, disk.sizeBytes + 512);
    const now = await digestBlocks(disk.file, pageBytes);
    const before = previous ? await digestBlocks(previous.file, pageBytes) : new Map();
    const ranges: { Start: number; End: number; isClear: boolean }[] = [];
    for (const index of differingBlocks(before, now)) {
      const [Start, isClear, last] = [index * pageBytes, !now.has(index), ranges.at(-1)];
      if (Start < offset || Start >= offset + length) continue;
      if (last?.End === Start - 1 && last.isClear === isClear) last.End += pageBytes;
      else ranges.push({ Start, End: Start + pageBytes - 1, isClear });
    }
    const { items, next = '' } = this.#world.page(ranges, request.url.searchParams.get('marker'));
    const listed = (isClear: boolean): object[] =>
      items.filter((range) => range.isClear === isClear).map(({ Start, End }) => ({ Start, End }));
    return xmlAnswer('PageList',
      { PageRange: listed(false), ClearRange: listed(true), NextMarker: next });
  }
}
