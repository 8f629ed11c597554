/**
 * Files written by release 16ff700 open whole. released-state.tar.gz is from its demo after one
 * migration, without private keys; test/long/release-upgrade.test.ts runs the release itself.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { loadOperatorConfig } from '../../client/operator-config.ts';
import { vmName } from '../../contracts/identity.ts';
import { describeCertificate } from '../../lib/pki/certificates.ts';
import { controlConfig, hostConfig, ledgerConfig, loadConfig } from '../../runners/config.ts';
import { restoreLedger } from '../../runners/group/ledger-log/backup.ts';
import { loadLog } from '../../runners/group/ledger-log/durable-log.ts';
import { directoryStorage } from '../../runners/group/ledger-log/log-storage.ts';
import { verifyLedger } from '../../runners/group/ledger-log/verify.ts';
import { readIdentity, readSpec, vmPaths } from '../../runners/hypervisor/vm-directory.ts';

const folder = mkdtempSync(join(tmpdir(), 'novacron-released-'));
const at = (name: string) => join(folder, name);
const json = (name: string) => JSON.parse(readFileSync(at(name), 'utf8'));
const demo = vmName('demo');

beforeAll(() => {
  execFileSync('tar', ['-xzf', join(import.meta.dirname, 'released-state.tar.gz'), '-C', folder]);
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

async function expectWholeLedger(directory: string) {
  const storage = await directoryStorage(directory);
  expect(await verifyLedger(storage)).toMatchObject({ problems: [], vmCount: 1, hostCount: 2 });
  const entry = (await loadLog(storage, 0)).state.vm(demo)?.entry;
  expect(entry).toMatchObject({ owner: 'h2', epoch: 2, phase: 'owned' });
  expect(entry?.spec).toEqual(json('h2/vms/demo/spec.json'));
}

it('opens its ledger log', () => expectWholeLedger(at('ledger')));

it('restores its ledger backup', async () => {
  await restoreLedger({ from: at('backup'), stateDir: at('new'), kind: 'complete', nowMs: 0 });
  await expectWholeLedger(at('new'));
});

it('reads its VM directory unchanged', async () => {
  const paths = vmPaths(at('h2/vms'), demo);
  expect(await readSpec(paths)).toEqual(json('h2/vms/demo/spec.json'));
  expect(await readIdentity(paths)).toMatchObject(json('h2/vms/demo/identity.json'));
});

it('reads its configuration files with the same values', () => {
  const files = { 'host-h2.json': hostConfig, 'ledger.json': ledgerConfig, 'control.json': controlConfig };
  for (const [name, schema] of Object.entries(files)) {
    expect(loadConfig({ path: at(name), schema })).toMatchObject(json(name));
  }
  expect(loadOperatorConfig({ flag: 'operator.json', environment: {}, workingDirectory: folder }))
    .toMatchObject(json('operator.json'));
});

it('reads its certificates', () => {
  expect(describeCertificate(readFileSync(at('certificates/host-h2.pem'), 'utf8')))
    .toMatchObject({ identity: { role: 'host', name: 'h2' } });
});
