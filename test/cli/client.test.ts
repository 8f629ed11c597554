/** The typed client against a scripted cluster. test/e2e/move-cli.test.ts runs it for real. */
import { describe, expect, it } from 'vitest';
import { CodedError, connect, OutcomeError } from '../../client/index.ts';
import { failureReport } from '../../contracts/failures.ts';
import { vmName } from '../../contracts/identity.ts';
import type { HostName } from '../../contracts/identity.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import { clientIn, completedOf, evacuationViewOf, scene, statusOf } from './fake-world.ts';

const outage = new CodedError('temporal/unreachable', 'restarting');

describe('migrate', () => {
  it('needs only a target, and reports progress that never falls', async () => {
    const statuses = [10, 40, 30].map((percent) => statusOf({ percent }));
    const on = scene({ statuses: [outage, ...statuses], outcome: completedOf() });
    const seen: number[] = [];
    const { figures } = await clientIn(on)
      .migrate('db', { to: 'h2', onProgress: ({ percent }) => seen.push(percent) });
    expect(figures.downtimeMs).toBe(13);
    expect(seen.slice(0, 3)).toEqual([10, 40, 40]);
    expect(on.started).toMatchObject([{ vm: 'db', target: 'h2', policy: defaultPolicy }]);
  });
  it('takes text, or numbers as milliseconds and bytes per second', async () => {
    const on = scene();
    const { migrations } = clientIn(on);
    await migrations.start('db', { to: 'h2', deadline: '2m', bandwidth: '5MB', share: '30%' });
    await migrations.start('db', { to: 'h2', deadline: 120_000, bandwidth: 5e6, share: 30 });
    const policy = { deadlineMs: 120_000, bandwidthBytesPerSecond: 5e6, sharePercent: 30 };
    expect(on.started).toMatchObject([{ policy }, { policy }]);
  });
  it.each([
    [undefined, { to: 'h2' }, /vm is missing/], ['db', { at: '192.0.2.1:7401' }, /to is missing/],
    ['db', { to: 'h2', bandwith: '1MB' }, /"bandwith": no such option/],
    ['db', { to: 'h2', postCopy: true }, /postCopy takes one of never, when-needed/],
    ['db', { to: 'h2', downtimeBudget: '2h' }, /^downtimeBudget 2h/],
  ])('refuses %j %j before it starts anything', async (vm, options, detail) => {
    const on = scene();
    await expect(clientIn(on).migrate(vm as never, options as never)).rejects
      .toMatchObject({ code: 'input/invalid', detail: expect.stringMatching(detail) as string });
    expect(on.started).toEqual([]);
  });
  it('throws the failure with its outcome', async () => {
    const outcome = completedOf(
      { kind: 'failed', failure: failureReport('disk/full', 'h2'), runsOn: 'h1' });
    const failed = clientIn(scene({ statuses: [], outcome })).migrate('db', { to: 'h2' });
    await expect(failed).rejects.toBeInstanceOf(OutcomeError);
    await expect(failed).rejects.toMatchObject({ code: 'disk/full', outcome: { runsOn: 'h1' } });
  });
});

describe('waiting', () => {
  it('gives up after two minutes of outage', async () => {
    const waiting = clientIn(scene({ statuses: [], outcome: outage })).migrate('db', { to: 'h2' });
    await expect(waiting).rejects.toMatchObject(
      { code: 'temporal/unreachable', detail: 'restarting; the operation continues' });
  });
  it('ends at once for an unknown migration', async () => {
    const migration = await clientIn(scene({ statuses: null })).migrations.get('migrate/db/no');
    await expect(migration.wait({ onProgress: () => {} })).rejects
      .toMatchObject({ code: 'migration/unknown' });
  });
  it('ends at an abort or a close, and cancels nothing', async () => {
    const on = scene();
    const client = clientIn(on);
    const migration = await client.migrations.start('db', { to: 'h2' });
    const stop = new AbortController();
    const [aborted, closed] = [migration.wait({ signal: stop.signal }), migration.wait()];
    stop.abort();
    await expect(aborted).rejects.toMatchObject({ name: 'AbortError' });
    await Promise.all([client.close(), expect(closed).rejects.toThrow('the client is closed')]);
    expect(on.commands).toEqual([]);
  });
});

it('evacuate throws when a VM is left, with the reason', async () => {
  const skipped = [{ vm: vmName('db'), failure: failureReport('evacuation/no-target', 'no room') }];
  const on = scene({ evacuation: [evacuationViewOf({ outcome: {
    version: 1, kind: 'partial', host: 'h1' as HostName, movedCount: 0, skipped, totalMs: 1,
    movesMs: 0, by: null, failure: null } })] });
  await expect(clientIn(on).evacuate('h1', { to: 'h2', cordon: true })).rejects
    .toMatchObject({ code: 'evacuation/no-target', outcome: { skipped } });
  expect(on.evacuations).toMatchObject([{ policy: { cordon: true, targets: ['h2'] } }]);
});

it('connect names a configuration that is missing', async () => {
  await expect(connect({ config: '/nonexistent/operator.json' })).rejects.toMatchObject(
    { code: 'input/invalid', detail: expect.stringContaining('/nonexistent/') as string });
});
