/**
 * Disks in and out of Azure. A written point is a page blob with a fixed VHD, and a round changes
 * a server-side copy of its parent. A captured point is an incremental snapshot.
 */
import { createHash } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import type { PageBlobClient } from '@azure/storage-blob';
import type {
  ByteRange, CloudKey, DiskPoint, DiskSource, WriteRequest,
} from '../../contracts/cloud/adapter.ts';
import { CloudError } from '../../contracts/cloud/errors.ts';
import { cloudTraits } from '../../contracts/cloud/traits.ts';
import { gib } from '../../contracts/units.ts';
import { blockReader, roundUp, uploadBlocks } from '../blocks.ts';
import { digestOf, nameOf } from '../naming.ts';
import { ifFound, ignoring, present } from '../session.ts';
import { ensure, getJson, operate } from './account.ts';
import type { Azure } from './account.ts';
import { footerBytes, vhdFooter } from './vhd.ts';
import { disksOf, requireVm } from './vms.ts';

const { blockBytes, diskUnitBytes } = cloudTraits.azure;
const accessSeconds = 7 * 24 * 3_600;

const md5Of = (data: Buffer): Buffer => createHash('md5').update(data).digest();

export const blobProperties = ({ session }: Azure, blob: PageBlobClient) =>
  ifFound(session.read('GetBlobProperties', (abortSignal) => blob.getProperties({ abortSignal })));

async function createBlob(
  { session, container }: Azure, blob: PageBlobClient,
  { parent, sizeBytes, metadata }:
  { parent: DiskPoint | undefined; sizeBytes: number; metadata: Record<string, string> },
): Promise<void> {
  // Without the condition, a delayed request would wipe what has been written since.
  const options = { metadata, conditions: { ifNoneMatch: '*' } };
  if (parent === undefined) {
    await session.change('CreateContainer', (abortSignal) =>
      container.createIfNotExists({ abortSignal }));
  }
  await ignoring<unknown>(parent === undefined
    ? session.change('PutBlob', (abortSignal) =>
      blob.create(sizeBytes + footerBytes, { ...options, abortSignal }))
    : session.change('CopyBlob', (abortSignal) =>
      blob.beginCopyFromURL(container.getBlobClient(parent.id).url, { ...options, abortSignal })),
  'BlobAlreadyExists', 'ConditionNotMet', 'TargetConditionNotMet', 'PendingCopyOperation');
}

export async function write(azure: Azure, request: WriteRequest): Promise<DiskPoint> {
  const { session, config: { owner } } = azure;
  const { key, parent, source } = request;
  const id = `${nameOf(owner, key, 'write')}.vhd`;
  const sizeBytes = roundUp(source.sizeBytes, diskUnitBytes);
  const point = { kind: 'point', id, run: key.run, sizeBytes } as const;
  const blob = azure.container.getPageBlobClient(id);
  const metadata = { owner, run: key.run };
  const existing = await blobProperties(azure, blob);
  if (existing?.metadata?.['sealed'] !== undefined) return point;
  if (existing === undefined) await createBlob(azure, blob, { parent, sizeBytes, metadata });
  await session.until(`the copy to ${id}`, async () => {
    const { copyStatus = 'success' } = present(await blobProperties(azure, blob), id);
    if (copyStatus === 'success' || copyStatus === 'pending') return copyStatus === 'success';
    throw new CloudError('rejected', `the copy to ${id} is ${copyStatus}`);
  });
  const putPage = (offset: number, data: Buffer): Promise<unknown> =>
    session.change('PutPage', (abortSignal) => blob.uploadPages(
      data, offset, data.length, { transactionalContentMD5: md5Of(data), abortSignal }));
  await uploadBlocks({ ...request, resume: existing && request.resume }, {
    blockBytes,
    async put(index, data, isZero) {
      await (isZero
        ? session.change('PutPage', (abortSignal) =>
          blob.clearPages(index * blockBytes, blockBytes, { abortSignal }))
        : putPage(index * blockBytes, data));
      return isZero ? 0 : blockBytes;
    },
  });
  await putPage(sizeBytes, vhdFooter(sizeBytes, digestOf(id)));
  await session.change('SetBlobMetadata', (abortSignal) =>
    blob.setMetadata({ ...metadata, sealed: 'true' }, { abortSignal }));
  return point;
}

export async function capture(azure: Azure, vm: string, key: CloudKey): Promise<DiskPoint[]> {
  const { config, compute } = azure;
  return await Promise.all(disksOf(await requireVm(azure, vm)).map(async (disk, index) => {
    const name = nameOf(config.owner, key, `capture-${index}`);
    const { diskSizeBytes } = await ensure(azure, ['snapshots', compute.snapshots], {
      name, key,
      body: { incremental: true, creationData: { createOption: 'Copy', sourceResourceId: disk } },
    });
    return { kind: 'point', id: name, run: key.run, sizeBytes: present(diskSizeBytes, 'a size') };
  }));
}

/** The result is a secret. */
async function signedUrl(azure: Azure, { id }: DiskPoint): Promise<string> {
  const resultUrl = await operate(azure, 'snapshots.grantAccess', (options) =>
    azure.compute.snapshots.grantAccess(
      azure.group, id, { access: 'Read', durationInSeconds: accessSeconds }, options));
  const result = await getJson<{ accessSAS?: string }>(
    azure, 'operations.get', present(resultUrl, 'a result URL'));
  return present(result?.accessSAS, `the signed URL of ${id}`);
}

export async function open(azure: Azure, point: DiskPoint, since?: DiskPoint): Promise<DiskSource> {
  const { session } = azure;
  const { sizeBytes } = point;
  const blob = azure.signedBlob(await signedUrl(azure, point));
  const earlier = since && await signedUrl(azure, since);
  const fetch = (index: number): Promise<Buffer> => session.read('GetBlob', async (abortSignal) => {
    const offset = index * blockBytes;
    const { readableStreamBody, contentMD5 } = await blob.download(offset,
      Math.min(blockBytes, sizeBytes - offset), { rangeGetContentMD5: true, abortSignal });
    const data = await buffer(present(readableStreamBody, 'the block'));
    if (md5Of(data).equals(present(contentMD5, 'a checksum'))) return data;
    throw new CloudError('unknown-outcome', `block ${index} of ${point.id} arrived damaged`);
  });
  return {
    sizeBytes,
    read: blockReader({ sizeBytes, blockBytes }, fetch),
    async* ranges() {
      // A listing of a whole fragmented disk times out. The footer is left out.
      for (let offset = 0; offset < sizeBytes;) {
        const count = Math.min(16 * gib, sizeBytes - offset);
        const page = await session.read('GetPageRanges', (abortSignal) => (earlier === undefined
          ? blob.getPageRanges(offset, count, { abortSignal })
          : blob.getPageRangesDiffForManagedDisks(offset, count, earlier, { abortSignal })));
        // The SDK's counts are one byte short.
        const ranges: ByteRange[] = [...page.pageRange ?? [], ...page.clearRange ?? []]
          .map((range) => ({ offset: range.offset, length: (range.count ?? 0) + 1 }))
          .sort((a, b) => a.offset - b.offset);
        yield* ranges;
        const last = 'continuationToken' in page && page.continuationToken
          ? ranges.at(-1) : undefined;
        offset = last === undefined ? offset + count : last.offset + last.length;
      }
    },
  };
}
