/** Every field of every schedule survives an export, on a real Temporal. The hosts are simulated. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { Definition } from '../../client/definition.ts';
import { connect } from '../../client/index.ts';
import * as definitions from '../../client/operations/schedules.ts';
import { ScaleCluster } from '../../lab/bench/scale/cluster.ts';
import { alternatives, fullInput, leastInput } from '../api/parity/samples.ts';

it('applies, exports, updates and prunes schedules', async () => {
  const stack = new AsyncDisposableStack();
  onTestFinished(() => stack.disposeAsync());
  const cluster = await ScaleCluster.start(stack, 3);
  const { dir, startApi, operatorConfigPath: config } = cluster.plane;
  await cluster.growTo(1);
  await startApi();
  for (const name of ['near', 'vault']) {
    expect(await cluster.run('repository', 'add', name, join(dir, name), '--key-file', join(dir, `${name}.key`))).toMatchObject({ ok: true });
  }
  const { operations } = stack.adopt(await connect({ config }), (client) => client.close());
  const documents = Object.entries<Definition>(definitions).filter(([, { fields }]) => 'cron' in fields).flatMap(([id, one]) => {
    const least = leastInput(id, one);
    const others = Object.entries(alternatives).filter(([key]) => key in one.fields && key !== 'update').map(([, more]) => ({ ...least, ...more }));
    return [least, fullInput(id, one), ...others]
      .map((fields, at) => ({ ...fields, kind: 'Schedule', name: `${id}-${at}`, action: one.route.split('/').at(-1), paused: true }));
  });
  const watch = { kind: 'SiteWatch', name: 'shop', probe: '127.0.0.1:1', plan: { name: 'shop', repository: 'near', vms: [{ name: 'far' }] } };
  const file = join(dir, 'site.yaml');
  const run = async (command: string, text: string, ...flags: string[]) => {
    writeFileSync(file, text);
    const { changes, failure } = await cluster.run<any>(command, file, '--set', 'all', ...flags);
    return failure ?? changes.filter(({ state }: any) => state !== 'done');
  };
  const inputs = () => Promise.all(documents.map(({ name }) => operations.getSchedule({ name }).then(({ input, when }) => ({ name, input, when }))));
  const written = JSON.stringify([...documents, watch]).replaceAll('"db"', '"vm-0"').replaceAll('offsite', 'near');
  expect(await run('apply', written)).toEqual([]);
  expect(await run('diff', written)).toEqual([]);
  const before = await inputs();
  await cluster.run('export', join(dir, 'out'));
  const exported = ['schedules', 'site-watches'].map((name) => readFileSync(join(dir, `out/${name}.yaml`), 'utf8')).join('---\n');

  const check = (when: string) => `{kind: Schedule, name: scheduleCheck-0, action: check, ${when}}`;
  expect(await run('apply', check('cron: 0 2 * * *, timeZone: europe/berlin'), '--prune', '--yes')).toEqual([]);
  await expect(operations.getSchedule({ name: 'scheduleCheck-1' })).rejects.toMatchObject({ code: 'schedule/unknown' });
  expect(await run('diff', check('cron: 0 2 * * *, timeZone: europe/berlin'))).toEqual([]);
  for (const cron of ['0 2 30 2 *', '0 25 * * *']) {
    expect(await run('apply', check(`cron: ${cron}`))).toMatchObject([{ state: 'failed', code: 'input/invalid' }]);
    expect(await operations.getSchedule({ name: 'scheduleCheck-0' })).toMatchObject({ when: '0 2 * * * (Europe/Berlin)', paused: true });
  }
  expect(await run('apply', exported)).toEqual([]);
  expect(await inputs()).toEqual(before);
  expect(await run('diff', exported.replaceAll('every: 1h', 'every: 60min'))).toEqual([]);
}, 600_000);
