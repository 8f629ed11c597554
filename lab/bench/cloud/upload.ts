/** Uploads one sparse disk, described on standard input, and prints what it took. */
import { randomBytes } from 'node:crypto';
import { json } from 'node:stream/consumers';
import { openCloud } from '../../../cloud-adapters/index.ts';
import type { CloudConfig } from '../../../contracts/cloud/config.ts';
import { mib } from '../../../contracts/units.ts';

export interface Upload {
  readonly dataBytes: number;
  readonly bytesSent: number;
  readonly uploadMs: number;
  readonly bufferBytesMax: number;
  readonly rssBytesMax: number;
}

const { config, sizeBytes, dataShare } =
  await json(process.stdin) as { config: CloudConfig; sizeBytes: number; dataShare: number };

/** Each stripe starts with data and ends in a hole. */
const stripeBytes = 128 * mib;
const noise = randomBytes(mib);
const length = Math.max(1, Math.round((dataShare * stripeBytes) / (4 * mib))) * 4 * mib;
const ranges = Array.from({ length: Math.ceil(sizeBytes / stripeBytes) }, (_, index) =>
  ({ offset: index * stripeBytes, length: Math.min(length, sizeBytes - index * stripeBytes) }));

const cloud = await openCloud(config);
// A worker has talked to the provider before its first upload.
await cloud.owned();
const startMs = performance.now();
let [bytesSent, uploadMs, bufferBytesMax] = [0, 0, 0];
await cloud.write({
  key: { run: 'bench', name: 'disk' },
  source: { sizeBytes, ranges: () => ranges, read: async (_, bytes) => Buffer.alloc(bytes, noise) },
  onProgress(progress) {
    [bytesSent, uploadMs] = [progress.bytesSent, Math.round(performance.now() - startMs)];
    bufferBytesMax = Math.max(bufferBytesMax, process.memoryUsage().arrayBuffers);
  },
});
console.log(JSON.stringify({
  dataBytes: ranges.reduce((sum, range) => sum + range.length, 0), bytesSent, uploadMs,
  bufferBytesMax, rssBytesMax: process.resourceUsage().maxRSS * 1024,
} satisfies Upload));
