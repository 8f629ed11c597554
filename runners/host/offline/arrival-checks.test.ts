import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import type { VmSpec } from '../../../contracts/runner.ts';
import { diskPath, type VmPaths } from '../../hypervisor/vm-directory.ts';
import { requireFileSizes, requireStandaloneDisks } from './arrival-checks.ts';

const cwd = mkdtempSync(join(tmpdir(), 'novacron-arrival-'));
afterAll(() => rmSync(cwd, { recursive: true }));
const paths = { disksDirectory: cwd, kernel: '/vm/kernel' } as VmPaths;
const specWith = (format: string) => ({
  name: 'db', disks: [{ name: 'root', format, volume: 'local' }], boot: { kind: 'kernel', initrd: null },
}) as VmSpec;
const createDisk = (options: string) =>
  execFileSync('qemu-img', ['create', '-u', '-f', 'qcow2', '-o', options, diskPath(paths, 'root'), '1M'], { cwd });

it('limits the size of each file but the disks', () => {
  expect(() => requireFileSizes(paths, specWith('raw'), [2 ** 40, 2 ** 29])).not.toThrow();
  expect(() => requireFileSizes(paths, specWith('raw'), [1, 2 ** 29 + 1])).toThrow('kernel has more than');
  expect(() => requireFileSizes(paths, specWith('raw'), [1])).toThrow('1 files offered, not 2');
});

it.each(['compat=0.10', 'compat=1.1'])('accepts a qcow2 disk with %s', async (options) => {
  createDisk(options);
  await expect(requireStandaloneDisks(paths, specWith('qcow2'))).resolves.toBeUndefined();
});

it.each([
  ['a backing file', 'backing_file=other,backing_fmt=raw'], ['an external data file', 'data_file=other'],
])('refuses a qcow2 disk with %s, but not a raw one with the same bytes', async (reason, options) => {
  createDisk(options);
  await expect(requireStandaloneDisks(paths, specWith('qcow2'))).rejects.toThrow(reason);
  await expect(requireStandaloneDisks(paths, specWith('raw'))).resolves.toBeUndefined();
});
