/** Values that other tools read differently keep their meaning, and the command says so. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { optionRules, valueWarnings } from '../../client/input/value-warnings.ts';
import { readRecoveryPlan } from '../../client/recovery/plan-file.ts';
import { bareMinutesAdvice } from '../../client/recovery/retention-text.ts';
import { novacron, scene } from '../cli/fake-world.ts';

const folder = mkdtempSync(join(tmpdir(), 'novacron-values-'));
afterAll(() => rmSync(folder, { recursive: true }));
const warningsOf = async (line: string): Promise<string> =>
  (await novacron(scene(), ...line.split(' '))).stderr.match(/^warning: .*/gm)?.join('\n') ?? '';

it.each(['drill run', 'schedule create drill', 'cloud standby start'])('%s warns of bare numbers in a plan', async (command) => {
  const plan = join(folder, 'plan.yaml');
  writeFileSync(plan, '{name: shop, repository: offsite, rto: 3600, vms: [{name: db, timeout: 1200}]}');
  expect(await warningsOf(`${command} ${plan}`))
    .toMatch(/rto 3600 is read as milliseconds \(3\.6 s\).* 3600s\n.*vms\.0\.timeout 1200 .*1\.2 s/);
  expect(readRecoveryPlan(plan).rto).toBe(3_600);
});

it('warns of the sizes and rates in a spec, but not of its labels', async () => {
  const spec = join(folder, 'vm.yaml');
  writeFileSync(spec, '{name: a, memory: 2GB, disks: [{size: 20971520}], nics: [{limits: {send: 100mbps}}], labels: {size: 1GB}}');
  expect((await warningsOf(`vm create --spec ${spec}`)).match(/(?<=^warning: )\S+/gm))
    .toEqual(['memory', 'disks.0.size', 'nics.0.limits.send']);
});

it.each([
  ['protect db --rpo 15', /--rpo 15 is read as seconds.*15min/],
  ['schedule create backup db --every 24', /--every 24 is read as seconds/],
  ['migrate db --to h2 --downtime-budget 2', /read as milliseconds.*2s/],
  ['migrate db --to h2 --bandwidth 102400', /102400 bytes per second.*102400K/],
  ['migrate db --to h2 --bandwidth 100mbps', /read as 100Mbit\/s/],
  ['function deploy f f.wasm --host h1 --every 3600', /--every 3600 is read as milliseconds/],
  ['vm create a --memory 4GB', /--memory 4GB is read as 3\.73 GiB.*write 4G/],
  ['vm edit db disks.root.size=+10GB', /read as 9\.31 GiB/],
  ['vm resize db root 100gb', /read as 93\.1 GiB/],
  ['retention set offsite all:1h,daily:7', /daily:7 .*restic/],
])('%s', async (line, warning) => expect(await warningsOf(line)).toMatch(warning));

it.each([
  'protect db --rpo 15m', 'vm stop db --grace 30', 'vm create a --memory 4G --disk-size 21474836480',
  'migrate db --to h2 --downtime-budget 300 --bandwidth 100Mbps', 'vm create a --memory lots',
])('%s needs no warning', async (line) => expect(await warningsOf(line)).toBe(''));

it.each([
  [{ valid: '365' }, /read as seconds.*365d/], [{ certificateLife: '6m' }, /minutes, not months/],
  [{ bandwidth: '08:00-18:00=512,none' }, /512 bytes per second/],
])('the option %j', (options, warning) => expect(valueWarnings(options, optionRules).join()).toMatch(warning));

it('notices months before days in a retention', () => {
  expect(bareMinutesAdvice('all:5m7d')).toContain('5mo for months');
});
