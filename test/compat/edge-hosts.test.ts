/**
 * What release deeae5f1 wrote: a join token (created at time 0), two certificates, and the log of
 * two edge hosts that were cordoned. host-b then joined as a core host, as that release allowed.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import type { HostName } from '../../contracts/identity.ts';
import { readCertificate } from '../../lib/pki/certificates.ts';
import { parseJoinToken, redeemJoinToken } from '../../lib/pki/join-token.ts';
import { directoryStorage } from '../../runners/group/ledger-log/log-storage.ts';
import { LedgerCore } from '../../runners/ledger/core.ts';
import { hostA, hostB, joinHost, silent } from '../support/ledger-fixtures.ts';

const folder = mkdtempSync(join(tmpdir(), 'novacron-released-edge-'));
execFileSync('tar', ['-xzf', join(import.meta.dirname, 'released-0.2.0-edge.tar.gz'), '-C', folder]);
afterAll(() => rmSync(folder, { recursive: true }));
const read = (name: string): string => readFileSync(join(folder, name), 'utf8');

it('redeems its token, without a class', async () => {
  const request = { ...parseJoinToken(read('token')), dir: join(folder, 'ca'), keyId: 'key', nowMs: 0 };
  expect(await redeemJoinToken(request, () => 'h2')).toEqual({ host: 'h2', addresses: [] });
});

it('replays its log to the same hosts, and keeps each in its class', async () => {
  const core = await LedgerCore.open({ storage: await directoryStorage(join(folder, 'state')), logger: silent });
  onTestFinished(() => core.close());
  expect([core.state.host(hostA), core.state.host(hostB)]).toEqual(JSON.parse(read('hosts.json')));
  const joinAsCore = async (host: HostName) => {
    const { identity } = await readCertificate(join(folder, `ca/host-${host}.pem`));
    return core.propose([joinHost(host)], identity);
  };
  expect(await joinAsCore(hostA)).toMatchObject([{ accepted: false, code: 'ownership/refused' }]);
  expect(await joinAsCore(hostB)).toMatchObject([{ accepted: true }]);
});
