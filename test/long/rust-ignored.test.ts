/** Rust's `#[ignore]` tests that have a verdict, one at a time: they are slow, or need idle cores. */
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { installationRoot } from '../../lib/installation.ts';

const options = { cwd: join(installationRoot, 'native'), encoding: 'utf8', maxBuffer: 1 << 26 } as const;
const marked = execFileSync('git', ['grep', '-h', '-A1', '#\\[ignore', '--', '*.rs'], options);
const ignored = [...marked.matchAll(/#\[ignore = "(.*)"\]\n\s*fn (\w+)/g)];
const names = ignored.filter(([, reason]) => !/^(not a test|figures|a measurement)/.test(reason!)).map(([, , name]) => name!);

it('finds each of them, with its reason', () => {
  expect(ignored).toHaveLength(marked.split('#[ignore').length - 1);
});

it.each(names)('%s', (name) => {
  // The same build as that of `npm test`.
  const { status, stdout, stderr } = spawnSync('cargo',
    ['test', '--release', '--target', 'host-tuple', '--workspace', '--tests', '--', '--ignored', '--nocapture', name], options);
  expect(status, `${stdout.slice(-4_000)}\n${stderr.slice(-4_000)}`).toBe(0);
  expect(stdout).toContain('test result: ok. 1 passed');
  expect(stdout).not.toContain('skipped:');
}, 3_600_000);
