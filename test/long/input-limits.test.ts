/** Input beyond a limit is refused by a process that has 1 GiB of memory and seconds of CPU time. */
import { spawnSync } from 'node:child_process';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { cappedNode } from '../../lab/fuzz/typescript.ts';
import { installationRoot } from '../../lib/installation.ts';
import { beyondLimits } from '../fuzz/beyond-limits.ts';

/** It includes loading the product's code, and does not depend on the machine's load. */
const cpuSecondsMax = 15;

/** Its standard input never ends. */
function outputOf(...words: string[]): string {
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'novacron-limits-'));
  const { stdout, stderr } = spawnSync('sh', ['-c', 'yes | prlimit "$@"', '-', ...cappedNode(cpuSecondsMax), ...words],
    { cwd: installationRoot, env: { ...process.env, TMPDIR: scratch.path }, encoding: 'utf8', timeout: 300_000 });
  return (stdout + stderr).slice(0, 1_000);
}

it('caps memory outside the heap too', () => {
  expect(outputOf('-e', 'Buffer.alloc(2 ** 30)')).toContain('allocation failed');
});

it.each(Object.entries(beyondLimits))('refuses %s', (name, [refusal]) => {
  expect(outputOf('test/fuzz/beyond-limits.ts', name)).toMatch(refusal);
});

it.each([
  ['vm create --spec /dev/stdin', '262144 bytes'], ['diff -', '16777216 bytes'],
  ['site check /dev/stdin --sites sites.json', '1 MiB'], ['cert publish /dev/stdin', '4194304 bytes'],
])('novacron %s refuses endless input', (command, limit) => {
  expect(outputOf('cli/main.ts', ...command.split(' '), '--json')).toMatch(new RegExp(`input/invalid.*${limit}`, 's'));
});
