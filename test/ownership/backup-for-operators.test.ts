/** A backup that the ledger itself hands to an operator: whole, restorable, for nobody else. */
import { mkdtemp, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Identity } from '../../contracts/identity.ts';
import { vmName } from '../../contracts/identity.ts';
import type { LedgerBackup } from '../../contracts/ledger-backup.ts';
import { backupOfParts, partsOfBackup, writeBackup } from '../../client/ledger/backup.ts';
import { openLedger } from '../../client/ledger/client.ts';
import { openLocalLedger } from '../../runners/testing/local-ledger.ts';
import { novacron, scene } from '../cli/fake-world.ts';
import { asHost, control, hostA, hostB, must, runningVm, servedLedger, spec,
} from '../support/ledger-fixtures.ts';
import type { ServedLedger } from '../support/ledger-fixtures.ts';

const operator: Identity = { role: 'operator', name: 'ada' };
let ledger: ServedLedger;
let dir: string;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), 'novacron-backup-'));
  ledger = await servedLedger([operator, control, asHost(hostA), asHost(hostB)]);
  await runningVm(ledger);
  // More than one frame holds.
  const names = Array.from({ length: 300 }, (_, number) => vmName(`more-${number}`));
  await Promise.all(names.map((name) => must(ledger.as(control).propose(
    [{ kind: 'create', vm: name, host: hostA, spec: spec({ name }) }]))));
}, 60_000);
afterAll(async () => {
  await ledger.close();
  await rm(dir, { recursive: true, force: true });
});

async function take(identity: Identity): Promise<LedgerBackup> {
  const client = await openLedger({ address: '127.0.0.1', port: ledger.server.port,
    tls: ledger.files(identity), revoked: ledger.revoked });
  return client.takeBackup().finally(() => client.close());
}

test('it holds every decision, and a ledger can begin with it', async () => {
  const taken = await take(operator);
  const { state } = ledger.core;
  expect(taken.manifest).toMatchObject({ index: state.index, mayLack: false });
  expect(taken.bytes.length).toBeGreaterThan(256 * 1024);
  const [from, stateDir] = [join(dir, 'backup'), join(dir, 'restored')];
  await writeBackup(from, taken);
  for (const name of await readdir(from)) {
    expect((await stat(join(from, name))).mode & 0o777).toBe(0o600);
  }
  // As an operator does where the next ledger is to run.
  const config = join(dir, 'ledger.json');
  const tls = { certPath: 'none', keyPath: 'none', caPath: 'none' };
  await writeFile(config, JSON.stringify({ version: 1, profile: 'lab', metrics: null, stateDir, tls,
    revokedPath: 'none', listen: { address: '127.0.0.1', port: 0 } }));
  const restore = (...kind: string[]) => novacron(scene({ runsPrograms: true }),
    'group', 'restore', '--from', from, '--ledger', config, ...kind, '--json');
  expect((await restore()).code).toBe(2);
  expect((await restore('--complete')).last).toMatchObject({ ok: true, kind: 'complete' });
  // There is one now.
  expect(await restore('--complete')).toMatchObject({ code: 3, last: { restored: false } });
  const restored = await openLocalLedger({ dir: stateDir });
  expect(restored.core.state.store()).toEqual(JSON.parse(JSON.stringify(state.store())));
  await restored.close();
}, 30_000);

test.each([control, asHost(hostA)])('$role gets none', async (identity) => {
  await expect(take(identity)).rejects.toMatchObject({ code: 'ownership/role' });
}, 30_000);

test('parts that are no whole backup are refused, and so is a file outside of its folder', async () => {
  const taken = await take(operator);
  const parts = [...partsOfBackup(taken)];
  expect(backupOfParts(parts).manifest).toEqual(taken.manifest);
  const elsewhere = { ...taken.manifest, file: '../../etc/passwd' };
  for (const wrong of [[], parts.slice(0, -1), [elsewhere, ...parts.slice(1)]]) {
    expect(() => backupOfParts(wrong)).toThrow(/incomplete or invalid backup/);
  }
}, 30_000);
