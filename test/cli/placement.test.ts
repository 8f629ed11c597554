/** `novacron host label` and `novacron vm label`. */
import { expect, it } from 'vitest';
import { entryOf, hostOf, novacron, scene, spec } from './fake-world.ts';

const cluster = () => scene({
  hosts: [hostOf('h1')], entries: [entryOf({ spec: { ...spec, placement: { policy: 'pack', rules: ['spare'] } } })] });

it('proposes label changes, and keeps the parts of a placement that no flag names', async () => {
  const on = cluster();
  const vm = on.entries[0]!.vm;
  await novacron(on, 'host', 'label', 'h1', 'rack=r1', 'disk-');
  await novacron(on, 'vm', 'label', vm, 'app=db', '--rule', 'none', '--burst', 'aws:eu-west-1');
  expect(on.proposals).toEqual([
    { kind: 'configure-host', host: 'h1', set: { 'label.rack': 'r1', 'label.disk': null } },
    { kind: 'label-vm', vm, labels: { app: 'db' }, placement: { policy: 'pack', burst: { clouds: ['aws:eu-west-1'] } } },
  ]);
});

it.each([
  [['host', 'label', 'h1', 'rack'], 'KEY=VALUE'],
  [['host', 'label', 'h1', 'Rack=a'], 'a key of'],
  [['host', 'label', 'h1', 'price=cheap'], 'price is a number'],
  [['vm', 'label', 'VM', '--rule', 'away'], 'a rule such as'],
  [['vm', 'label', 'VM', '--rule', 'apart a=b', '--rule', 'together a=b'], 'contradicts'],
  [['vm', 'label', 'VM', '--burst', 'moon'], 'a cloud such as'],
])('refuses %j and changes nothing', async (words, reason) => {
  const on = cluster();
  const { code, stderr } = await novacron(on, ...words.map((word) => word.replace(/^VM$/, on.entries[0]!.vm)));
  expect([code, on.proposals]).toEqual([2, []]);
  expect(stderr).toContain(reason);
});
