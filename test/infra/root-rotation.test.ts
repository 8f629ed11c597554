/** The rotation of an authority's root, with real endpoints on loopback. Time is passed in. */
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Registry } from 'prom-client';
import { expect, it, onTestFinished } from 'vitest';
import { statusResult } from '../../cli/commands/status.ts';
import { hostName, type Identity } from '../../contracts/identity.ts';
import { followAuthority } from '../../infra/cluster/control/authority-follower.ts';
import { writeMachineList } from '../../lib/control-plane/machine-list.ts';
import { enrolHost, fetchAuthorityState, fetchTrustOf } from '../../lib/pki/authority-client.ts';
import { endpointMaterial, serveAuthority } from '../../lib/pki/authority-endpoint.ts';
import { readAuthorityExpiries } from '../../lib/pki/authority-expiry.ts';
import { createAuthority, issueCertificate, lineageOf, type TlsMaterial } from '../../lib/pki/certificates.ts';
import { certify, requestCertification } from '../../lib/pki/intermediate.ts';
import { createJoinToken, parseJoinToken } from '../../lib/pki/join-token.ts';
import { keepCurrent } from '../../lib/pki/keep-current.ts';
import { isBetterChain } from '../../lib/pki/parent-chain.ts';
import { addGap } from '../../lib/pki/record-gaps.ts';
import { createRevocationList, openRevocationList, packRevocations, revokeCertificates } from '../../lib/pki/revocation.ts';
import { beginRotation, moveTo } from '../../lib/pki/root-rotation.ts';
import { isSignedBy, newestOf, readRoots, stageOf } from '../../lib/pki/roots.ts';
import { laggardsOf, whyNewRootMaySign } from '../../lib/pki/rotation-progress.ts';
import { registerCertificateMetrics } from '../../runners/certificate-metrics.ts';

const soon = { timeout: 15_000 };
const rootsOf = (dir: string) => readRoots(join(dir, 'ca.pem'));

async function setUp() {
  const base = mkdtempSync(join(tmpdir(), 'novacron-roots-'));
  onTestFinished(() => rmSync(base, { recursive: true }));
  const dir = join(base, 'one');
  await createAuthority({ dir, nowMs: Date.now() });
  await createRevocationList({ dir, nowMs: Date.now() });
  const serve = async (of: string, address = '127.0.0.1', material?: TlsMaterial) => {
    const { port, close } = await serveAuthority({ dir: of, listDir: of, address, port: 0, now: Date.now, ...material && { material } });
    onTestFinished(close);
    return { address, port };
  };
  const holder = async (identity: Identity) => {
    const outDir = join(base, identity.name);
    mkdirSync(outDir);
    for (const name of ['ca.pem', 'revoked.json']) cpSync(join(dir, name), join(outDir, name));
    const files = await issueCertificate({ dir, identity, addresses: ['127.0.0.1'], nowMs: Date.now(), outDir });
    return { ...files, caPath: join(outDir, 'ca.pem'), revokedPath: join(outDir, 'revoked.json') };
  };
  const endpoint = await serve(dir);
  /** Waits until the endpoint has loaded the step. */
  const loaded = async () => {
    const access = { endpoint, material: endpointMaterial(dir) };
    await expect.poll(() => isSignedBy(new X509Certificate(readFileSync(access.material.certPath)), [rootsOf(dir)[0]]), soon).toBe(true);
    await expect.poll(() => fetchTrustOf(access), soon).toBeDefined();
  };
  return {
    base, dir, serve, holder, endpoint,
    follow: (material: TlsMaterial, at = endpoint) => keepCurrent({ endpoint: at, material }, Date.now()),
    waiting: async (afterMs = 6_000) => (await laggardsOf(dir, [], Date.now() + afterMs)).map(({ identity }) => identity).toSorted(),
    begin: (subject?: string) => beginRotation({ dir, nowMs: Date.now(), token: null, subject }),
    switchOver: () => moveTo(dir, [newestOf(rootsOf(dir)), rootsOf(dir)[0]], Date.now()).then(loaded),
    retire: () => moveTo(dir, [rootsOf(dir)[0]], Date.now()),
  };
}

it('waits for each holder at each step, and then refuses the old root', async () => {
  const { base, dir, holder, endpoint, follow, waiting, begin, switchOver, retire } = await setUp();
  const [core, edge, gone] = await Promise.all(['core', 'edge', 'gone'].map((name) => holder({ role: 'host', name })));
  const [origin] = await lineageOf(dir);
  cpSync(dir, join(base, 'stolen'), { recursive: true });
  await begin();
  expect(await follow(core!)).toMatchObject({ hasNewRoots: true, isRenewed: false, problem: null });
  expect(await waiting(0), 'its processes need time to load it').toContain('host/core');
  expect(await waiting()).toEqual(['host/edge', 'host/gone']);
  await revokeCertificates({ dir, of: { identity: 'host/gone' }, reason: 'lost', nowMs: Date.now() });
  await follow(edge!);
  expect(await waiting()).toEqual([]);

  await switchOver();
  expect(await follow(core!)).toMatchObject({ isRenewed: true, keyId: core!.keyId, problem: null });
  expect(await waiting()).toEqual(['host/edge']);
  await follow(edge!);
  expect(await waiting()).toEqual([]);

  await retire();
  await follow(core!);
  expect(await waiting()).toEqual(['host/edge']);
  expect(readRoots(core!.caPath)).toHaveLength(1);
  expect(readdirSync(dir).filter((name) => name.startsWith('ca-key'))).toEqual([expect.stringMatching(/^ca-key-/)]);
  expect(await lineageOf(join(base, 'core'))).toEqual([origin, expect.any(String)]);

  const forged = await issueCertificate({ dir: join(base, 'stolen'), identity: { role: 'host', name: 'x' }, addresses: [], nowMs: Date.now() });
  await expect.poll(async () => (await follow({ ...forged, caPath: core!.caPath }).catch((error) => error)).detail, soon).toMatch(/client certificate/);
  // Its stored list is from the old root, which may sign no other.
  const list = openRevocationList({ path: core!.revokedPath, caPath: core!.caPath });
  const packed = (of: string) => packRevocations(readFileSync(join(of, 'revoked.json'), 'utf8'));
  await revokeCertificates({ dir: join(base, 'stolen'), of: { identity: 'host/core' }, reason: 'forged', nowMs: Date.now() + 60_000 });
  await expect(list.take(packed(join(base, 'stolen')))).rejects.toThrow('did not sign');
  await list.take(packed(dir));
  expect(list.revokedSerials()).toEqual([gone!.serial]);

  const { token } = await createJoinToken({ dir, host: hostName('new'), addresses: [], endpoint, nowMs: Date.now() });
  expect(parseJoinToken(token).origin).toBe(origin);
  expect(await follow(await enrolHost({ token, outDir: join(base, 'new') }))).toMatchObject({ problem: null, isRenewed: false });
  expect(await lineageOf(join(base, 'new'))).toEqual(await lineageOf(dir));
}, 60_000);

it('leads another authority along, and a holder neither back nor to a control worker', async () => {
  const { base, dir, holder, serve, endpoint, follow, begin, switchOver } = await setUp();
  const [host, worker] = [await holder({ role: 'host', name: 'h' }), await holder({ role: 'control', name: 'c' })];
  const two = join(base, 'two');
  cpSync(dir, two, { recursive: true });
  const listen = await serve(two, '127.0.0.2');
  await begin();
  await follow(host);
  await begin();
  expect(await follow(host), 'a root that replaces the new one').toMatchObject({ hasNewRoots: true });
  expect(await follow(host, listen)).toMatchObject({ hasNewRoots: false, problem: null });
  expect(stageOf(readRoots(host.caPath))).toBe(stageOf(rootsOf(dir)));
  expect(await laggardsOf(dir, [listen], Date.now())).toContainEqual({ identity: 'authority/127.0.0.2', serial: null, reason: 'is at another step' });
  expect((await follow(worker, await serve(dir, '127.0.0.1', worker))).problem).toMatch('is not control/enrolment');
  await expect(fetchAuthorityState({ endpoint, material: worker })).rejects.toThrow('for the authority of a control machine');

  const catchUp = () => followAuthority({ dir: two, listDir: two, listen }, endpoint);
  await expect(catchUp(), 'no listed machine').rejects.toThrow('for the authority of a control machine');
  await writeMachineList(dir, { version: 1, lastId: 2, machines: [1, 2].map((id) => ({ id, name: `h${id}`, address: `127.0.0.${id}` })) });
  await catchUp();
  await switchOver();
  await expect.poll(() => catchUp().then(() => stageOf(rootsOf(two))), soon).toBe(stageOf(rootsOf(dir)));
  await expect.poll(() => follow(host, listen), soon).toMatchObject({ problem: null });
  expect(isSignedBy(new X509Certificate(readFileSync(host.certPath)), [rootsOf(dir)[0]])).toBe(true);
}, 60_000);

it('knows that the new root may be in use after a restore, or from a holder or another authority', async () => {
  const { base, dir, holder, serve, endpoint, follow, begin, switchOver } = await setUp();
  const host = await holder({ role: 'host', name: 'h' });
  const [behind, gap] = [join(base, 'behind'), { fromMs: Date.now(), untilMs: Date.now() }];
  await addGap(dir, gap);
  await begin();
  await follow(host);
  expect(await whyNewRootMaySign(dir, [endpoint]), 'restored before this rotation').toBeNull();
  cpSync(dir, behind, { recursive: true });
  await switchOver();
  await follow(host);
  expect(await whyNewRootMaySign(behind, [endpoint])).toMatch('is at a later step');
  await follow(host, await serve(behind));
  expect(await whyNewRootMaySign(behind, [])).toMatch('a holder has reported');
  await addGap(behind, gap);
  expect(await whyNewRootMaySign(behind, [])).toMatch('restored from a backup');
}, 60_000);

it("runs as an intermediate that openssl signs, and trusts nothing else of that authority's", async () => {
  const { base, dir, holder, endpoint, follow, begin, switchOver } = await setUp();
  const openssl = (words: string) => execFileSync('openssl', words.split(' '), { cwd: base, stdio: 'pipe' }).toString();
  const newKey = '-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes';
  const read = (name: string) => readFileSync(join(base, name), 'utf8');
  openssl('req -x509 -newkey rsa:2048 -nodes -subj /CN=corporate -keyout root.key -out root.pem -addext keyUsage=keyCertSign');
  openssl(`req -x509 ${newKey} -days 100 -subj /CN=issuing -keyout issuing.key -out issuing.pem -CA root.pem -CAkey root.key -addext keyUsage=keyCertSign`);
  const web = await holder({ role: 'web', name: 'page' });
  await expect(begin('no name')).rejects.toThrow('one CN');
  await begin('C=DE, O=Example, CN=VMs 2027');
  writeFileSync(join(base, 'request.pem'), await requestCertification(dir));
  const sign = 'x509 -req -in request.pem -CA issuing.pem -CAkey issuing.key -days 365';
  const install = (pem: string, nowMs = Date.now()) => certify({ dir, pem, where: 'signed.pem', nowMs });
  await expect(install(read('issuing.pem'))).rejects.toThrow('no certificate is for the key');
  await expect(install(openssl(sign))).rejects.toThrow('needs CA:TRUE');
  await expect(install(openssl(`${sign} -copy_extensions copy -subj /CN=other`))).rejects.toThrow('its subject is not');
  const signed = read('root.pem') + openssl(`${sign} -copy_extensions copy`) + read('issuing.pem');
  await expect(install(signed, Date.now() + 400 * 86_400_000)).rejects.toThrow('has expired');
  const chain = (await install(signed)).map(String);
  expect(chain).toHaveLength(2);
  const chains = ['', chain[0]!, chain.join('')];
  expect(chains.map((one) => chains.filter((other) => isBetterChain(one, other)).length)).toEqual([0, 1, 2]);
  await follow(web);
  await switchOver();
  expect(await follow(web)).toMatchObject({ isRenewed: true, problem: null });
  expect(await follow(web)).toMatchObject({ isRenewed: false, problem: null });
  expect(openssl(`verify -x509_strict -purpose sslserver -CAfile root.pem -untrusted ${web.certPath} ${web.certPath}`)).toContain('OK');

  const statusAfter = (days: number) => {
    const { exitCode, lines } = statusResult({ parts: [], hosts: [], vms: [], migrations: [], certificates: [],
      authorityExpiries: readAuthorityExpiries(web, dir) }, Date.now() + days * 86_400_000);
    return [exitCode, ...lines.join().match(/\w+ certificate expire./g) ?? []];
  };
  // The issuing certificate ends before the one that it signed.
  expect([69, 71, 3_630].map(statusAfter)).toEqual(
    [[0], [7, 'intermediate certificate expires'], [7, 'root certificate expires', 'intermediate certificate expired']]);
  const registry = new Registry();
  registerCertificateMetrics(registry, web);
  const { values } = await registry.getSingleMetric('novacron_authority_expiry_seconds')!.get();
  expect(values.map(({ labels, value }) => [labels['certificate'], Math.round(value / 86_400)])).toEqual([['root', 3_650], ['intermediate', 100]]);

  openssl(`req -x509 ${newKey} -subj /CN=x -keyout x.key -out x.pem -CA root.pem -CAkey root.key -addext subjectAltName=URI:novacron://operator/x`);
  await expect(fetchTrustOf({ endpoint, material: { certPath: join(base, 'x.pem'), keyPath: join(base, 'x.key'), caPath: web.caPath } }))
    .rejects.toThrow('needs a valid certificate');
}, 60_000);
