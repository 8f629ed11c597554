import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { readRecoveryPlan } from './plan-file.ts';

const dir = mkdtempSync(join(tmpdir(), 'plan-'));
afterAll(() => rmSync(dir, { recursive: true }));

const names = Array.from({ length: 1_000 }, (_, at) => `vm-${at}`);
const checks = [{ console: 'login:' }, { console: 'ready to accept connections' }];

test.each([
  ['YAML with shared checks', `name: all\nrepository: offsite\nvms:\n${names.map((name, at) =>
    `  - { name: ${name}, checks: ${at === 0 ? `&usual ${JSON.stringify(checks)}` : '*usual'} }\n`).join('')}`],
  ['indented JSON', JSON.stringify({ name: 'all', repository: 'offsite', vms: names.map((name) => ({ name, checks })) }, null, 8)],
])('a plan of 1,000 VMs is read from %s', (_form, text) => {
  writeFileSync(join(dir, 'plan'), text);
  const { vms } = readRecoveryPlan(join(dir, 'plan'));
  expect(vms.map(({ name }) => name)).toEqual(names);
  expect(vms.at(-1)?.checks).toMatchObject(checks);
});
