/**
 * A site lies, and has stolen certificates of another one: it gets no VM that runs there. What a
 * site's replica answers to whom, with a real ledger behind it.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { firstEpochOf } from '../../contracts/epoch.ts';
import { hostName, migrationId, requestId, siteVm, vmName } from '../../contracts/identity.ts';
import type { Role, SiteName } from '../../contracts/identity.ts';
import type { SiteEvent, SiteOutcome, SiteVerdict } from '../../contracts/sites/ownership.ts';
import { cheapSignatures } from '../../lab/sim/cheap-signatures.ts';
import { createAuthority, issueCertificate } from '../../lib/pki/certificates.ts';
import { createRevocationList, openRevocationList } from '../../lib/pki/revocation.ts';
import { connectSite } from '../../client/site-client.ts';
import type { SiteClient } from '../../client/site-client.ts';
import { transferDigest } from '../../runners/ownership/departures.ts';
import { SiteTable } from '../../runners/group/sites/site-ownership.ts';
import { openLocalLedger } from '../../runners/testing/local-ledger.ts';
import type { LocalLedger } from '../../runners/testing/local-ledger.ts';
import { SiteMigrations } from '../../runners/ledger/site-migrations.ts';
import { serveSite } from '../../runners/site/server.ts';
import type { TlsServer } from '../../lib/rpc/tls-server.ts';
import { asHost, control, hostA, hostKey, joinHost, must, record, silent, vmm } from '../support/ledger-fixtures.ts';
import { sharedSpec } from '../support/site-ledger.ts';

const [a, b] = ['a', 'b'] as [SiteName, SiteName];
const vm = vmName('web');
const [of, epoch] = [siteVm(a, vm), firstEpochOf(1)];
const sites = new SiteTable({ sites: [a, b, 'c' as SiteName, 'd' as SiteName], signatures: cheapSignatures(0) });
const group = (member: number, event: SiteEvent): SiteVerdict =>
  JSON.parse(sites.execute(JSON.stringify(event), { member })) as SiteVerdict;

let dir: string;
let ledger: LocalLedger;
let replica: TlsServer;
/** Whoever has a certificate of site a with that role. */
const thieves = new Map<Role, SiteClient>();

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), 'novacron-permits-'));
  const nowMs = Date.now();
  await createAuthority({ dir, nowMs });
  const path = await createRevocationList({ dir, nowMs });
  const issue = (role: Role) => issueCertificate({ dir, identity: { role, name: 'one' }, addresses: [], nowMs });
  const tls = await issue('site');
  const revoked = openRevocationList({ path, caPath: tls.caPath });
  ledger = await openLocalLedger({ dir: null });
  replica = await serveSite({
    address: '127.0.0.1', port: 0, tls, revoked, logger: silent, signatures: cheapSignatures(0),
    site: { name: a, ledger: ledger.as({ role: 'site', name: 'one' }) },
    replica: { lapseOf: () => null, look: () => { throw new Error('nobody asks'); },
      ask: async (event) => ({ result: JSON.stringify(group(0, event)) }) as SiteOutcome },
  });
  for (const role of ['control', 'ledger', 'operator', 'host'] as const) {
    thieves.set(role, connectSite({ places: [replica], tls: await issue(role), revoked }));
  }
  await must(ledger.as(asHost(hostA)).propose([joinHost(hostA)]));
});
afterAll(async () => {
  for (const client of thieves.values()) client.close();
  await replica.close();
  await ledger.close();
  await rm(dir, { recursive: true, force: true });
});

const refused = (asked: Promise<unknown>, code: string) => expect(asked).rejects.toMatchObject({ code });
const digest = 'd'.repeat(64);
const handOver = { vm: of, epoch: 1, target: b, digest };
const commit = { kind: 'commit', vm: of, epoch: 1, digest } as const;

test('a VM that runs is let go of for nobody', async () => {
  expect(group(0, { kind: 'create', vm: of, epoch: 0, recovery: [b] }).accepted).toBe(true);
  await must(ledger.as(control).propose([
    { kind: 'create', vm, host: hostA, spec: sharedSpec(vm), site: { vm: of, epoch: 1 } },
    { kind: 'desire', vm, epoch, desired: 'running' }]));
  await must(ledger.as(asHost(hostA)).propose([
    { kind: 'started', vm, epoch, incarnation: vmm(1), imageStamp: null }]));
  for (const [role, thief] of thieves) {
    const isOutside = role === 'host';
    await refused(thief.quiesced(handOver), isOutside ? 'ownership/unreachable'
      : role === 'ledger' ? 'ownership/refused' : 'ownership/role');
    for (const event of [{ kind: 'offer', vm: of, epoch: 1, target: b }, { kind: 'delete', vm: of, epoch: 1 },
      { kind: 'protect', vm: of, epoch: 1, naming: 0, recovery: [b] }] as const) {
      await refused(thief.ask(event), isOutside ? 'ownership/unreachable'
        : role === 'control' ? 'ownership/refused' : 'ownership/role');
    }
  }
  // It would keep others from taking over what this site has lost.
  await refused(thieves.get('control')!.ask({ kind: 'renew', lostCount: 0, nonce: '0'.repeat(16) }), 'ownership/role');
  // Nor does the ledger let go of it for a stolen certificate, while a host may run it.
  await must(ledger.as(control).propose([{ kind: 'desire', vm, epoch, desired: 'stopped' }]));
  expect((await ledger.as(control).propose([{ kind: 'cede', vm, epoch }]))[0])
    .toMatchObject({ accepted: false, code: 'ownership/lease' });
  await must(ledger.as(control).propose([{ kind: 'desire', vm, epoch, desired: 'running' }]));
  expect(group(1, { ...commit, quiesced: 'signed by nobody' })).toMatchObject({
    accepted: false, entry: { owner: a, epoch: 1 } });
});

test('its ledger gets a signature for the hand-over that its host has recorded, and for no other', async () => {
  const migration = migrationId(vm, requestId('r1'));
  await must(ledger.as(control).propose([{ kind: 'prepare', vm, migration, epoch, target: hostName('far'),
    postCopyAllowed: false, commitDelegated: true, far: { site: b, address: '192.0.2.9', port: 7401 } }]));
  const own = thieves.get('ledger')!;
  const moves = new SiteMigrations({ site: own, learn: () => undefined, logger: silent });
  const attested = record({ migration, epoch, ioSequence: [] }, hostKey(hostA).privateKey);
  const [verdict] = await moves.attested(await ledger.as(asHost(hostA)).propose([
    { kind: 'quiesced', vm, migration, epoch, record: attested }]));
  const evidence = verdict?.accepted === true ? verdict.evidence ?? '' : '';
  await refused(own.quiesced(handOver), 'ownership/refused');
  await refused(own.quiesced({ ...handOver, target: 'c' as SiteName }), 'ownership/refused');
  await refused(thieves.get('control')!.ask({ kind: 'offer', vm: of, epoch: 1, target: b }), 'ownership/refused');
  expect(group(1, { ...commit, quiesced: evidence }).accepted).toBe(false);
  expect(group(1, { ...commit, digest: transferDigest(attested), quiesced: evidence }))
    .toMatchObject({ accepted: true, entry: { owner: b, epoch: 2 } });
});
