import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { VmSpec } from '../../contracts/runner.ts';
import { findPoint, recoveryPointOf } from './find-point.ts';
import { Repository } from './repository.ts';

it('finds points by name and time, and the last set that a whole group has stored', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'novacron-points-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const store = new Repository({ url: `file://${directory}`, key: 'a'.repeat(64), credentials: {} });
  await store.check({ create: true });
  for (const [vm, sets] of [['db', ['s1', 's2', null]], ['db2', ['s1']]] as const) {
    const opened = await store.openWriter({ vm, branch: 'one', epoch: 1, spoolDirectory: directory });
    if (opened.outcome !== 'accepted') throw new Error(opened.outcome);
    for (const [index, id] of sets.entries()) {
      await opened.writer.write({ disk: 'data', sizeBytes: 4096, offset: 0, data: Buffer.alloc(4096, index + 1) });
      await opened.writer.commit({
        capturedAtMs: 1_000 * (index + 1), spec: { name: vm } as VmSpec, consistency: 'crash',
        group: id && { id, members: ['db', 'db2'] }, details: { protection: { group: 'shop' } },
      });
    }
    await opened.writer.close();
  }
  const find = (point: string, vm = 'db') => findPoint(store, { vm, point });
  const newest = await find('latest');
  expect(newest).toMatchObject({ vm: 'db', capturedAtMs: 3_000 });
  expect((await find('1970-01-01T01:00:02.999+01:00')).capturedAtMs).toBe(2_000);
  expect((await recoveryPointOf(store, newest)).capturedAtMs).toBe(1_000);
  await expect(find('1970-01-01T00:00Z')).rejects.toMatchObject({ code: 'repository/no-point' });
  await expect(find('latest', 'd')).rejects.toMatchObject({ code: 'repository/no-point' });
});
