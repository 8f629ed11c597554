/** What an interrupted copy or promotion leaves on a control machine. */
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { takeBackup } from '../../infra/cluster/backup/take.ts';
import { emptyList, withMachine } from '../../infra/cluster/control/members.ts';
import type { DatabaseConfig } from '../../infra/cluster/database/config.ts';
import { clearUnfinished } from '../../infra/cluster/database/unfinished.ts';
import { layoutOf } from '../../infra/cluster/machine.ts';
import type { Machine } from '../../infra/cluster/machine.ts';
import { writeMachineList } from '../../lib/control-plane/machine-list.ts';
import { silent } from '../support/ledger-fixtures.ts';

let dir = '';
beforeEach(() => { dir = mkdtempSync(join(tmpdir(), 'novacron-')); });
afterEach(() => rmSync(dir, { recursive: true }));
function write(name: string, value: object = {}) {
  mkdirSync(dirname(join(dir, name)), { recursive: true });
  writeFileSync(join(dir, name), JSON.stringify(value));
}

it.each([
  { files: ['backup_label'], isSetAside: true },
  { files: ['backup_label', 'global/pg_control'], isSetAside: true },
  { files: ['backup_label.old', 'global/pg_control'], isSetAside: false },
])("a standby's database with $files is copied again: $isSetAside", async ({ files, isSetAside }) => {
  await writeMachineList(dir, [1, 2].map((number) => ({ name: `h${number}`, address: `192.0.2.${number}` })).reduce(withMachine, emptyList()));
  for (const name of files) write(`postgresql/${name}`);
  await clearUnfinished({ config: { name: 'h2', stateDir: dir, machineListDir: dir } as DatabaseConfig, log: silent });
  expect(['postgresql.unfinished', 'postgresql'].map((name) => existsSync(join(dir, name)))).toEqual([isSetAside, !isSetAside]);
});

it('takes no backup while a promotion has closed Temporal', async () => {
  write('etc/promotion.json');
  write('etc/temporal.json', { version: 1, databasePath: 'temporal.db', namespace: 'default', port: 7233, uiPort: 8233, codecEndpoint: null, front: null });
  const machine = { layout: layoutOf(dir), founder: { temporal: null } } as Machine;
  await expect(takeBackup(machine, () => undefined)).rejects.toThrow('`novacron control promote` has closed Temporal');
});
