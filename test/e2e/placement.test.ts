/** Placement through the CLI, with real hosts and guests. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import { MoveStage } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';

let stage: MoveStage;
beforeAll(async () => { stage = await MoveStage.raise({ hostCount: 3 }); });
afterAll(() => stage?.lower());

const ask = async (...words: string[]) =>
  JSON.parse((await askOperator(stage, ...words, '--json')).trim().split('\n').at(-1)!);

function create(name: string, octet: number) {
  const file = join(stage.lab.directories.data, `${name}.json`);
  writeFileSync(file, JSON.stringify({
    ...stage.spec({ name, octet }), labels: { app: 'web' }, placement: { rules: ['apart app=web'] } }));
  return ask('vm', 'create', '--spec', file);
}

it('keeps parallel creates apart, migrates without a target, and rebalances to mend a rule', async () => {
  await Promise.all([create('a', 21), create('b', 22)]);
  const owners = () => Promise.all(['a', 'b'].map(async (vm) => (await stage.entry(vmName(vm))).owner));
  const [first, second] = await owners();
  expect(first).not.toBe(second);
  const free = ['h1', 'h2', 'h3'].find((host) => host !== first && host !== second)!;

  expect(await askOperator(stage, 'place', 'a', '--explain'))
    .toMatch(new RegExp(`${second} +host +excluded +"apart app=web": b is on ${second}`));
  const patient = ['--post-copy', 'when-needed'];
  expect(await ask('migrate', 'a', '--watch', ...patient)).toMatchObject({ outcome: 'completed' });
  expect(await owners()).toEqual([free, second]);

  await ask('host', 'label', first!, 'disk=ssd');
  expect(await ask('vm', 'label', 'a', '--rule', 'apart app=web', '--rule', 'on disk=ssd'))
    .toMatchObject({ violation: '"on disk=ssd": it has no label disk' });
  expect(await ask('rebalance', '--plan')).toMatchObject({ moves: [], coolingDown: ['a'] });
  expect(await ask('rebalance', '--apply', '--cooldown', '0', ...patient))
    .toMatchObject({ outcome: 'completed', movedCount: 1, violations: [] });
  expect(await owners()).toEqual([first, second]);
  expect(await ask('rebalance', '--apply', '--cooldown', '0')).toMatchObject({ moves: [] });
});
