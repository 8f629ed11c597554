/** What keeps a writer and a reader cheap: paged indexes, shortcuts, checkpoints and idling. */
import { truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import {
  accepted, commitWrite, described, main, mib, noise, openWriter, readPoint, scratch, sha256,
  simulatedRepository,
} from './fixtures.ts';

vi.setConfig({ testTimeout: 120_000 });

it('fetches only the pages of an index that a read needs', async () => {
  const { repository, store } = await simulatedRepository();
  const [writer, data] = [await openWriter(repository), Buffer.alloc(16 * mib)];
  for (let at = 0; at < data.length; at += 8192) data.writeUInt32BE(at + 1, at);
  const offsets = [0, 1, 2, 3, 4, 5].map((step) => step * 2 ** 38 + 2 ** 30 - mib);
  for (const offset of offsets) await writer.write({ disk: 'root', sizeBytes: 2 ** 41, offset, data });
  const reader = await repository.openPoint(accepted(await writer.commit(described())).point);
  const read: string[] = [];
  store.intercept = (_, key) => void read.push(key);
  expect(await reader.read({ disk: 'root', offset: offsets[5] ?? 0, length: 8192 })).toEqual(data.subarray(0, 8192));
  expect(read.filter((key) => key.includes('/data/'))).toHaveLength(1);
  for (const offset of offsets) {
    expect(sha256(await reader.read({ disk: 'root', offset, length: data.length }))).toBe(sha256(data));
  }
  expect(await reader.verify().finally(() => reader.close())).toEqual({ verifiedBytes: 48 * mib });
});

it('opens a point with few requests although nothing maintains it', async () => {
  const { repository, store, meter } = await simulatedRepository();
  const [writer, disk] = [await openWriter(repository), noise(1, 258 * 4096)];
  for (let at = 0; at < disk.length; at += 4096) await commitWrite(writer, at, disk.subarray(at, at + 4096));
  await expect.poll(() => store.keys(/shortcut/), { timeout: 60_000 }).toHaveLength(4);
  const [before, last] = [meter.get, { ...main, sequence: 260 }];
  await (await repository.openPoint(last)).close();
  expect(meter.get - before).toBeLessThan(15);
  expect(sha256(await readPoint(repository, last, 0, disk.length))).toBe(sha256(disk));
  store.objects.get(store.keys(/shortcut/)[1] ?? '')?.body.fill(0);
  expect(sha256(await readPoint(repository, last, 0, disk.length))).toBe(sha256(disk));
});

it('writes only heartbeats for an idle VM, which keep its newest point current', async () => {
  const { repository, meter } = await simulatedRepository();
  const [writer, path] = [await openWriter(repository), join(scratch(), 'vars')];
  const commit = async (capturedAtMs: number) =>
    accepted(await writer.commit(described({ capturedAtMs, onlyIfChanged: true, files: { vars: path } })));
  writeFileSync(path, 'one');
  const [{ sequence }, before] = [await commit(10), meter.put];
  expect(await commit(20)).toMatchObject({ isWritten: false, point: { sequence, capturedAtMs: 20 } });
  expect(meter.put).toBe(before);
  await writer.heartbeat();
  expect(await repository.listBranches('db')).toMatchObject([{ newest: { sequence, capturedAtMs: 20 } }]);
  expect(await repository.listPoints({ ...main, capturedUntilMs: 15 })).toMatchObject([{ sequence }]);
  writeFileSync(path, 'two');
  expect(await commit(30)).toMatchObject({ isWritten: true });
});

it('refuses a point that no reader would accept, and keeps its blocks for the next', async () => {
  const { repository } = await simulatedRepository();
  const [writer, data] = [await openWriter(repository), noise(1, 8192)];
  await writer.write({ disk: 'root', sizeBytes: mib, offset: 0, data });
  await expect(writer.commit(described({ details: { padding: ' '.repeat(16 * mib) } })))
    .rejects.toThrow(`the limit is ${16 * mib}`);
  accepted(await writer.heartbeat());
  const { point } = accepted(await writer.commit(described()));
  expect(await readPoint(repository, point, 0, data.length)).toEqual(data);
});

it('resumes a first copy in another process, with the changes since', async () => {
  const { repository } = await simulatedRepository();
  const [disk, path] = [noise(1, 66 * mib), join(scratch(), 'disk')];
  const capture = { disk: 'root', source: { path, format: 'raw' }, bitmap: null, upload: true } as const;
  writeFileSync(path, disk);
  const first = await openWriter(repository);
  await first.capture(capture);
  await first.close();
  expect(await repository.listPoints(main)).toEqual([]);
  writeFileSync(path, disk.fill(7, 0, 4096));
  truncateSync(path, 30 * mib);
  const second = await openWriter(repository);
  expect(await second.capture(capture)).toEqual({ changedBytes: 4096 });
  const { point } = accepted(await second.commit(described()));
  expect(sha256(await readPoint(repository, point, 0, 32 * mib)))
    .toBe(sha256(disk.subarray(0, 32 * mib).fill(0, 30 * mib)));
});
