import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { hide, reveal } from './power.ts';

const missing = process.getuid?.() === 0 ? null : 'needs root';
it.skipIf(missing !== null)(`what a host without power has is read by nobody, root included${
  missing === null ? '' : ` (${missing})`}`, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-off-'));
  const file = join(folder, 'disk.img');
  const read = (): string => spawnSync('cat', [file], { encoding: 'utf8' }).stdout;
  writeFileSync(file, 'kept');
  try {
    await hide(folder);
    try {
      expect(read()).toBe('');
      expect(() => writeFileSync(file, 'changed')).toThrow(/EROFS|EACCES/);
    } finally {
      await reveal(folder);
    }
    expect(read()).toBe('kept');
  } finally {
    rmSync(folder, { recursive: true });
  }
});
