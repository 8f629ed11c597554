import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished, vi } from 'vitest';
import { writeWithinSpace } from './local-files.ts';

const space = vi.hoisted(() => ({ bavail: 2 ** 30, bsize: 4096 }));
vi.mock('node:fs/promises', async (original) => ({ ...await original<object>(), statfs: async () => space }));

it('ends a copy when something else takes the space that it had at its start', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-space-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  async function* content() {
    space.bavail = 1;
    for (;;) yield await sleep(10, Buffer.alloc(1));
  }
  await expect(writeWithinSpace(content(), join(folder, 'copy'), new AbortController().signal))
    .rejects.toMatchObject({ code: 'disk/full' });
});
