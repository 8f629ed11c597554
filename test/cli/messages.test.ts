/** Messages give the cause first, in a user's words. */
import { expect, it, onTestFinished, vi } from 'vitest';
import { inLocalZone } from '../../client/parse.ts';
import { failureReport } from '../../contracts/failures.ts';
import { namingLimit } from '../../workflows/policy/outcome.ts';
import { completedOf, novacron, scene } from './fake-world.ts';

it('gives only the cause of an invalid request', async () => {
  expect((await novacron(scene(), 'vm', 'delete', 'db')).stderr)
    .toBe('novacron: this deletes the disks of db; confirm with --yes (input/invalid)\n');
});

it('lists every command under a task', async () => {
  const { stdout } = await novacron(scene(), '--help');
  expect(stdout).toContain('Back up and restore:');
  expect(stdout).not.toContain('Commands:');
});

it('sums a migration up without the engine\'s terms, unless asked', async () => {
  const summary = async (...more: string[]) =>
    (await novacron(scene({ outcome: completedOf() }), 'migrate', 'db', '--to', 'h2', '--watch', ...more)).stdout;
  expect(await summary()).toMatch(/^db .*\n +total .* sent\n +downtime +13 ms\n/);
  expect(await summary()).not.toMatch(/rounds|epoch/);
  expect(await summary('--verbose')).toMatch(/rounds[^]*epoch/);
});

it('names the limit that made a migration late', () => {
  const late = failureReport('migration/deadline', 'round 1');
  expect([10_240, 0].map((limit) => namingLimit(late, limit).detail))
    .toEqual(['--bandwidth limited it to 10 KiB/s; round 1', 'round 1']);
});

it('starts nothing for a mistyped image', async () => {
  const on = scene();
  const { code, stderr } = await novacron(on, 'vm', 'create', 'web', '--image', 'debain.qcow2', '--memory', '1G');
  expect(stderr).toContain('debain.qcow2: there is no such file');
  expect([code, on.lifecycleRequests]).toEqual([3, []]);
});

it('names the disk that an edit has added', async () => {
  const changes = [{ field: 'disks.root', from: null, to: { sizeBytes: 96 << 20 } }];
  const lifecycle = { version: 1, kind: 'completed', vm: 'db', host: 'h1', epoch: 1, runState: 'running', changes } as never;
  expect((await novacron(scene({ lifecycle }), 'vm', 'edit', 'db', 'disks.root.size=96M')).stdout)
    .toContain('added a new disk root of 96 MiB');
});

it('reads a time without a zone as local, if it exists', () => {
  vi.stubEnv('TZ', 'Europe/Berlin');
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(inLocalZone('2026-12-27 13:06')).toBe('2026-12-27T12:06:00.000Z');
  for (const text of ['2026-12-27T13:06Z', '2027-02-30 13:06', '2027-13-01 13:06', '2027-03-28 02:30', 'latest']) {
    expect(inLocalZone(text)).toBe(text);
  }
});
