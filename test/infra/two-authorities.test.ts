/** Two authorities with one key and their own directories, on one real ledger. */
import { createPublicKey, generateKeyPairSync } from 'node:crypto';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import { expect, it, onTestFinished } from 'vitest';
import { shareRevocations } from '../../client/ledger/authority-records.ts';
import { shareCertificates } from '../../client/ledger/certificate-records.ts';
import { connectLedger } from '../../client/ledger/client.ts';
import { readRecords, writeRecord } from '../../client/ledger/records.ts';
import { hostName, type Identity } from '../../contracts/identity.ts';
import { linkToLedger } from '../../infra/cluster/authority-ledger.ts';
import { readMachineList, writeMachineList } from '../../lib/control-plane/machine-list.ts';
import { enrolHost, joinCluster, renewCertificate, revokeLogin, signLogin } from '../../lib/pki/authority-client.ts';
import { serveAuthority } from '../../lib/pki/authority-endpoint.ts';
import { createAuthority, describeCertificate, issueCertificate, listCertificates, signCertificate } from '../../lib/pki/certificates.ts';
import { createJoinToken, joinTokenPrefix, parseJoinToken } from '../../lib/pki/join-token.ts';
import { openRevocationList, packRevocations, readRevocations, revokeCertificates } from '../../lib/pki/revocation.ts';
import { asHost, hostA, hostB, servedLedger } from '../support/ledger-fixtures.ts';

const operator: Identity = { role: 'operator', name: 'ann' };
const dayMs = 86_400_000;

async function twoAuthorities() {
  const served = await servedLedger([operator, asHost(hostA), asHost(hostB)]);
  onTestFinished(() => served.close());
  const [one, two] = [join(served.dir, 'one'), join(served.dir, 'two')];
  for (const dir of [one, two]) cpSync(join(served.dir, 'ca'), dir, { recursive: true });
  const place = { address: '127.0.0.1', port: served.server.port, others: [] };
  const ledger = connectLedger({ ...place, tls: served.files(operator), revoked: served.revoked });
  onTestFinished(() => ledger.close());
  return {
    served, one, two, ledger,
    revoke: async (dir: string, host: string, nowMs = Date.now()) =>
      (await revokeCertificates({ dir, of: { identity: `host/${host}` }, reason: 'lost', nowMs }))[0]!,
    share: (dir: string, nowMs = Date.now()) => shareRevocations({ dir, ledger, nowMs }),
    inForce: () => served.revoked.revokedSerials().toSorted(),
    serve: async (dir: string) => {
      const link = await linkToLedger({ dir, ledger: place, log: pino({ level: 'silent' }) });
      const cluster = { ledger: place, temporal: { address: '127.0.0.1:1', namespace: 'default' } };
      const endpoint = await serveAuthority({ dir, listDir: dir, cluster, address: '127.0.0.1', port: 0, now: Date.now, ...link });
      onTestFinished(async () => { await Promise.all([endpoint.close(), link.close()]); });
      return { address: '127.0.0.1', port: endpoint.port };
    },
  };
}

it.each([0, 60_000, -60_000])('keeps both revocations when the second clock is %i ms ahead', async (aheadMs) => {
  const { one, two, revoke, share, inForce } = await twoAuthorities();
  const serials = [await revoke(one, hostA), await revoke(two, hostB, Date.now() + aheadMs)].toSorted();
  await Promise.all([share(one), share(two, Date.now() + aheadMs)]);
  expect(inForce()).toEqual(serials);
  for (const dir of [one, two]) await share(dir);
  expect([await share(one), await share(two)]).toEqual([false, false]);
  for (const dir of [one, two]) expect((await readRevocations(dir)).serials.toSorted()).toEqual(serials);
});

it('refuses a later list that would undo a revocation', async () => {
  const { one, two, revoke, share, inForce, ledger } = await twoAuthorities();
  const serial = await revoke(one, hostA);
  await share(one);
  await revoke(two, hostB, Date.now() + 60_000);
  await expect(ledger.publishRevocations(packRevocations(readFileSync(join(two, 'revoked.json'), 'utf8'))))
    .rejects.toMatchObject({ code: 'ownership/refused', detail: expect.stringContaining(serial) });
  expect(inForce()).toEqual([serial]);
});

it('keeps a revocation that was only published', async () => {
  const { one, two, revoke, share, inForce, ledger } = await twoAuthorities();
  const published = await revoke(one, hostA);
  await ledger.publishRevocations(packRevocations(readFileSync(join(one, 'revoked.json'), 'utf8')));
  const later = await revoke(two, hostB, Date.now() + 60_000);
  await share(two, Date.now() + 60_000);
  expect(inForce()).toEqual([published, later].toSorted());
});

it('ignores and removes a record that the authority did not sign, and one that has expired', async () => {
  const { one, two, revoke, share, inForce, ledger } = await twoAuthorities();
  const serial = await revoke(one, hostA);
  await share(one);
  const names = async () => (await readRecords(ledger, { of: 'revocation' })).records.map(({ name }) => name);
  const { value } = (await readRecords<object>(ledger, { of: 'revocation' })).records[0]!;
  await writeRecord(ledger, { of: 'revocation', name: 'abcd', value: { ...value, serial: 'abcd' }, ifVersion: 0 });
  await share(two);
  expect([inForce(), await names()]).toEqual([[serial], [serial]]);
  await share(one, Date.now() + 900 * dayMs);
  expect(await names()).toEqual([]);
});

it('does not take an expired entry back from the list that the ledger still has', async () => {
  const { one: dir, revoke, share, inForce } = await twoAuthorities();
  const serials = [];
  for (const day of [0, 84, 168, 252, 336]) {
    const nowMs = Date.now() + day * dayMs;
    serials.push((await issueCertificate({ dir, identity: asHost(hostName('brief')), addresses: [], validDays: 90, nowMs })).serial);
    await revoke(dir, 'brief', nowMs);
    await share(dir, nowMs);
  }
  expect(inForce()).toEqual(serials.slice(-2).toSorted());
  // This frees the host's name again.
  await revoke(dir, 'brief', Date.now() + 500 * dayMs);
  expect((await readRevocations(dir)).entries.map(({ serial, atMs }) => [serial, atMs > Date.now() + 499 * dayMs]))
    .toEqual(serials.slice(-2).map((serial) => [serial, true]));
});

it('revokes every valid certificate of a host while its clock is a year ahead', async () => {
  const { one: dir, revoke, share, inForce } = await twoAuthorities();
  const serials = [];
  for (const nowMs of [Date.now() - 60 * dayMs, Date.now()]) {
    serials.push((await issueCertificate({ dir, identity: asHost(hostName('twice')), addresses: [], nowMs })).serial);
  }
  await revoke(dir, 'twice', Date.now() + 365 * dayMs);
  await share(dir);
  expect(inForce()).toEqual(serials.toSorted());
});

it('lets a running authority publish its revocations and learn the other\'s', async () => {
  const { one, two, revoke, serve, inForce } = await twoAuthorities();
  await Promise.all([serve(one), serve(two)]);
  const serial = await revoke(one, hostA);
  const ofTwo = openRevocationList({ path: join(two, 'revoked.json'), caPath: join(two, 'ca.pem') });
  await expect.poll(() => [inForce(), ofTwo.revokedSerials()], { timeout: 30_000 }).toEqual([[serial], [serial]]);
}, 60_000);

it('lets a token work once although both have it', async () => {
  const { one, two, serve, served } = await twoAuthorities();
  const endpoints = await Promise.all([serve(one), serve(two)]);
  const { token } = await createJoinToken({ dir: one, host: hostName('h9'), addresses: [], endpoint: endpoints[0], nowMs: Date.now() });
  cpSync(join(one, 'tokens'), join(two, 'tokens'), { recursive: true });
  const outcomes = await Promise.all(endpoints.map((endpoint, at) => enrolHost({
    token: joinTokenPrefix + Buffer.from(JSON.stringify({ ...parseJoinToken(token), ...endpoint })).toString('base64url'),
    outDir: join(served.dir, `machine-${at}`),
  }).then(() => 'joined', ({ code }) => code)));
  expect(outcomes.toSorted()).toEqual(['joined', 'link/refused']);
});

it('gives a name to one key, and renews and logs out what the other has issued', async () => {
  const { one, two, serve, served, inForce } = await twoAuthorities();
  const list = { version: 1 as const, lastId: 2, machines: [{ id: 2, name: 'c2', address: '127.0.0.1' }] };
  const caPem = readFileSync(join(one, 'ca.pem'), 'utf8');
  const sides = await Promise.all([one, two].map(async (dir) => {
    await writeMachineList(dir, list);
    const [endpoint, common] = [await serve(dir), { dir, addresses: [], nowMs: Date.now() }];
    const token = parseJoinToken((await createJoinToken({ ...common, host: null, endpoint })).token);
    return { endpoint, token, material: await issueCertificate({ ...common, identity: { role: 'operator', name: 'api' } }) };
  }));
  const joinAt = (at: number, name: string) =>
    joinCluster({ token: sides[at]!.token, caPem, host: hostName(name), outDir: join(served.dir, `machine-${at}`) });
  const outcomes = await Promise.allSettled([joinAt(0, 'h9'), joinAt(1, 'h9')]);
  expect(outcomes.flatMap((end) => (end.status === 'rejected' ? end.reason.detail : []))).toEqual([expect.stringContaining('is taken')]);
  const loser = outcomes.findIndex(({ status }) => status === 'rejected');
  const material = await joinAt(loser, 'h10');
  expect(readMachineList(join(served.dir, `machine-${loser}`))).toEqual(list);
  expect(await renewCertificate({ endpoint: sides[1 - loser]!.endpoint, material, nowMs: material.notAfterMs - dayMs }))
    .toMatchObject({ keyId: material.keyId });

  const publicKey = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'pem' }).toString();
  const name = 'login-0123abcd-ann';
  const { certPem, controlMachines } = await signLogin(sides[0]!, { name, publicKey, validMs: dayMs });
  expect(controlMachines).toEqual(list);
  await revokeLogin(sides[1]!, name);
  expect(inForce()).toEqual([describeCertificate(certPem).serial]);
});

it('revokes a renewal that crossed a revocation, and drops foreign and expired certificates', async () => {
  const { one, two, revoke, served, ledger } = await twoAuthorities();
  const [request, alien] = [{ identity: asHost(hostA), addresses: [], nowMs: Date.now() + 2_000 }, join(served.dir, 'alien')];
  const publicKey = createPublicKey(readFileSync(served.files(asHost(hostA)).certPath)).export({ type: 'spki', format: 'der' });
  await createAuthority({ dir: alien, nowMs: Date.now() });
  const foreign = await signCertificate({ ...request, dir: alien, publicKey });
  await writeRecord(ledger, { of: 'certificate', name: foreign.issued.serial, value: foreign.certPem, ifVersion: 0 });
  const [old, { issued }] = [await revoke(one, hostA), await signCertificate({ ...request, dir: two, publicKey })];
  for (const dir of [two, one]) await shareCertificates({ dir, ledger, nowMs: Date.now() });
  expect((await readRevocations(one)).serials).toEqual([old, issued.serial]);
  const names = async () => (await readRecords(ledger, { of: 'certificate' })).records.map(({ name }) => name).toSorted();
  const all = (await listCertificates(one)).map(({ serial }) => serial).toSorted();
  expect(all).not.toContain(foreign.issued.serial);
  expect(await names()).toEqual(all);
  await shareCertificates({ dir: two, ledger, nowMs: Date.now() + 200 * dayMs });
  expect(await names()).toEqual(all.filter((serial) => serial !== old));
});
