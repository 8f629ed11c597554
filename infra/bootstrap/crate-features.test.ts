/** A crate that the tests need with other features is compiled again, with all that uses it. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { packageWords } from '../../native/release.mjs';
import { root } from './paths.mjs';

const cratesOf = (...selection: string[]) => execFileSync('cargo', [
  'tree', '--locked', '--target', 'host-tuple', '--prefix', 'none', '--format', '{p} {f}', ...selection,
], { cwd: join(root, 'native'), encoding: 'utf8' }).split('\n').map((line) => line.replace(' (*)', ''));

it('builds the programs with the same third-party features as the Rust tests', () => {
  const built = cratesOf('--edges', 'normal,no-proc-macro', ...packageWords)
    .filter((crate) => !crate.startsWith('novacron-'));
  const tested = new Set(cratesOf('--edges', 'normal,dev,no-proc-macro', '--workspace'));
  expect(built).toContainEqual(expect.stringMatching(/^object_store /));
  expect(built.filter((crate) => !tested.has(crate))).toEqual([]);
}, 120_000);
