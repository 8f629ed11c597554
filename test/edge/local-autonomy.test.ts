/** When a host may boot a VM from its permit, and how specs ask for that. */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import { readPermit, withdrawPermit, writePermit } from '../../runners/edge/boot-permit.ts';
import type { MigrationNote } from '../../runners/host/migration/ports.ts';
import { vmPaths } from '../../runners/hypervisor/vm-directory.ts';
import { hostB, moveId, vm } from '../support/ledger-fixtures.ts';

const folder = mkdtempSync(join(tmpdir(), 'novacron-permit-'));
const paths = vmPaths(folder, vm);
mkdirSync(paths.directory);
afterAll(() => rmSync(folder, { recursive: true }));

const note = (request: string, side: MigrationNote['side'], stage: MigrationNote['stage']) =>
  ({ version: 1, migration: moveId(request), side, stage, epoch: 1, peer: hostB }) as const;

it.each([
  ['no migration', null, true],
  ['a copy before its switchover', note('new', 'source', 'open'), true],
  ['the arrival of the VM', note('new', 'target', 'open'), true],
  ['a switchover that the ledger has ended', note('ended', 'source', 'quiescing'), true],
  ['a switchover', note('new', 'source', 'quiescing'), false],
  ['a finished switchover', note('new', 'source', 'handed-over'), false],
])('a permit after %s', async (_, last, holds) => {
  await writePermit(paths, { version: 1, endedMigration: moveId('ended'), unrecorded: null });
  expect(await readPermit(paths, last) !== null).toBe(holds);
  await withdrawPermit(paths);
  expect(await readPermit(paths, last)).toBeNull();
});

const parse = (fields: object) =>
  parseVmRequest({ name: 'till', memory: '1GiB', image: '/a.raw', ...fields }, 'spec');

it('a spec takes local or none, and parses again to the same', () => {
  expect(parse({ autonomy: 'none' }).autonomy).toBeUndefined();
  expect(parseVmRequest(parse({ autonomy: 'local' }), 'spec').autonomy).toBe('local');
  expect(() => parse({ autonomy: true })).toThrow(/autonomy.*local/);
});

it('a VM that another host could start gets no autonomy', () => {
  const volume = { kind: 'shared', name: 'a', server: { name: 's', address: '192.0.2.1', port: 1 } };
  for (const fields of [{ failover: 'automatic' }, { image: undefined, disks: [{ size: '1GiB', volume }] }]) {
    expect(() => parse({ autonomy: 'local', ...fields })).toThrow(/local disks and failover: none/);
  }
});
