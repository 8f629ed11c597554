/**
 * The authority's endpoint: exchanges join tokens for certificates, renews certificates that are
 * valid and not revoked, and signs and revokes logins. authority-client.ts is the other side,
 * authority-wire.ts the protocol.
 */
import 'reflect-metadata';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createServer } from 'node:tls';
import type { SecureContextOptions, TLSSocket } from 'node:tls';
import * as x509 from '@peculiar/x509';
import { z } from 'zod';
import { CodedError, failureReport } from '../../contracts/failures.ts';
import { identityUri } from '../../contracts/identity.ts';
import type { Identity } from '../../contracts/identity.ts';
import { usableCopy } from '../control-plane/machine-list.ts';
import { authorityRequest, sharedFileNames } from '../rpc/authority-wire.ts';
import type { AuthorityRequest, ClusterSettings, SharedFiles } from '../rpc/authority-wire.ts';
import { sendBundle } from '../rpc/bundle-transfer.ts';
import { answerOnce } from '../rpc/exchange.ts';
import { fileFromPeers, type AuthorityPeers } from './authority-peers.ts';
import {
  describeCertificate, endpointIdentity, holderOf, identityFileStem, isEndpoint, issueCertificate,
  issuedPath, keyIdOf, lifeMsOf, listCertificates, openAuthority, readCertificate, signCertificate,
  subjectOf,
} from './certificates.ts';
import { removeExpired } from './issued-retention.ts';
import type { CertificateRequest, IssuedCertificate, TlsMaterial } from './certificates.ts';
import { renewAtMs } from './expiry.ts';
import { noteHolder } from './holders.ts';
import { bundlePath, checkJoinToken, redeemJoinToken, removeExpiredBundles } from './join-token.ts';
import { apiIdentity, isLogin, loginKey, loginLifeMs } from './logins.ts';
import { currentChainPem, newestChainPem } from './parent-chain.ts';
import { fileIfLost } from './record-gaps.ts';
import {
  createRevocationList, expiredKeptMs, mergeRevocations, openRevocationList, revokeCertificates,
  signRevocationsAgain, withAuthorityLock,
} from './revocation.ts';
import type { RevocationList } from './revocation.ts';
import { stateOf } from './root-rotation.ts';
import { isSignedBy, pemOf, readRetired, readRoots, stageOf } from './roots.ts';
import { handshakeTimeoutMs, linkFailure, secureContextOptions } from './tls.ts';

const exchangeTimeoutMs = 15_000;
/** Unauthenticated clients may connect, so the number of connections is small. */
const connectionCountMax = 16;
const ownRenewalPollMs = 3_600_000;
const rootsPollMs = 1_000;
const bundleSweepMs = 10_000;
/** Each login ends on the revocation list, which holds about 6,000 certificates. */
const loginCountMax = 2_000;

export { endpointIdentity };

export function endpointMaterial(dir: string): TlsMaterial {
  const stem = join(dir, identityFileStem(endpointIdentity));
  return { certPath: `${stem}.pem`, keyPath: `${stem}-key.pem`, caPath: join(dir, 'ca.pem') };
}

const isFromSigningRoot = (dir: string, pem: string): boolean =>
  isSignedBy(new X509Certificate(pem), [readRoots(join(dir, 'ca.pem'))[0]]);

export interface EndpointOptions {
  /** Directory of the authority. */
  readonly dir: string;
  readonly address: string;
  readonly port: number;
  readonly now: () => number;
  /** Certificate of role control. Default: the endpoint issues its own. */
  readonly material?: TlsMaterial;
  /** Life of the certificates of new hosts; a renewal keeps the life that it finds. */
  readonly validMs?: number | undefined;
  /** Sent to hosts that join. Without it, only `novacron host join` works. */
  readonly cluster?: ClusterSettings | null;
  /** The folder with this machine's list of control machines. */
  readonly listDir?: string;
  readonly onIssued?: (kind: AuthorityRequest['kind'], certificate: IssuedCertificate) => void;
  /** Throws if another authority has redeemed the token for another key. */
  readonly claimToken?: (token: { readonly id: string; readonly keyId: string }) => Promise<void>;
  /** Undefined while this is the only authority. */
  readonly peers?: () => AuthorityPeers | undefined;
  /** Awaited after a login was revoked. */
  readonly onRevoked?: () => Promise<unknown>;
  readonly onRefused?: (error: Error, peerAddress: string | undefined) => void;
}

/** One request's view of the authority, read under its lock. */
interface Records extends EndpointOptions {
  readonly issued: readonly IssuedCertificate[];
  readonly revoked: RevocationList;
}

interface Signed {
  readonly certPem: string;
}

/** The shared files that exist in a directory. */
export async function readSharedFiles(dir: string): Promise<SharedFiles> {
  const files: SharedFiles = {};
  for (const name of sharedFileNames) {
    try {
      files[name] = await readFile(join(dir, name), 'utf8');
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }
  return files;
}

function refuseRevokedKey({ issued, revoked }: Records, keyId: string): void {
  const hit = issued.find((one) => one.keyId === keyId && revoked.isRevoked(one.serial));
  if (hit === undefined) return;
  throw new CodedError('certificate/revoked',
    `the key of ${hit.identity.role}/${hit.identity.name} is revoked (serial ${hit.serial})`);
}

/** Signs only when the key's certificates are due or from an old root, so repeats add no files. */
async function currentCertificate(
  { dir, issued, now, onIssued }: Records, kind: AuthorityRequest['kind'], key: Uint8Array,
  request: Pick<CertificateRequest, 'identity' | 'addresses' | 'validMs'>,
): Promise<string> {
  const keyId = keyIdOf(key);
  const subject = subjectOf(request.identity);
  const usable = issued.filter((one) => one.keyId === keyId && subjectOf(one.identity) === subject
    && now() < renewAtMs(one)).toReversed();
  for (const one of usable) {
    const pem = await readFile(issuedPath(dir, one), 'utf8');
    if (isFromSigningRoot(dir, pem)) return pem;
  }
  const signed = await signCertificate({
    ...request, dir, nowMs: now(), publicKey: new x509.PublicKey(new Uint8Array(key)) });
  onIssued?.(kind, signed.issued);
  return signed.certPem;
}

/** The client's certificate, if it is ours, valid and not revoked. */
function clientOf(records: Records, socket: TLSSocket) {
  const shown = socket.getPeerX509Certificate();
  if (!socket.authorized || shown === undefined) {
    const code = String(socket.authorizationError);
    throw linkFailure(Object.assign(new Error(), { code }), 'the client certificate');
  }
  const old = describeCertificate(shown.toString());
  if (old.notAfterMs < records.now()) {
    throw new CodedError('certificate/revoked', 'the client certificate: expired');
  }
  refuseRevokedKey(records, old.keyId);
  if (!records.issued.some(({ serial }) => serial === old.serial)) {
    throw new CodedError('link/refused', `the authority has no record of serial ${old.serial}`);
  }
  return { ...old, key: shown.publicKey.export({ type: 'spki', format: 'der' }) };
}

async function renew(records: Records, socket: TLSSocket): Promise<Signed> {
  const old = clientOf(records, socket);
  const { identity, addresses, key } = old;
  if (isLogin(identity)) {
    throw new CodedError('input/invalid', 'a login is not renewed: run `novacron login` again');
  }
  // The client's valid certificate shows that this machine's clock is not far ahead.
  await removeExpired({ ...records, nowMs: records.now() });
  return { certPem: await currentCertificate(records, 'renew', key,
    { identity, addresses, validMs: lifeMsOf(old) }) };
}

const trustFiles = async (dir: string) => ({
  caPem: (await openAuthority(dir)).caPem,
  revoked: await readFile(join(dir, 'revoked.json'), 'utf8'),
});

const machinesOf = ({ listDir }: EndpointOptions): object =>
  ({ controlMachines: listDir === undefined ? undefined : usableCopy(listDir) ?? undefined });

/** What a host or a login needs to work in the cluster. */
const settingsOf = async (options: EndpointOptions): Promise<object> => (
  { cluster: options.cluster, files: await readSharedFiles(options.dir), ...machinesOf(options) });

/** Two machines with one name would both act as the owner of its VMs. */
async function refuseTakenName(
  { issued, revoked, peers }: Records, host: string, keyId: string,
): Promise<void> {
  const named = issued.filter(({ identity }) => identityFileStem(identity) === `host-${host}`);
  const [last, known] = [named.at(-1), named.map((one) => one.keyId)];
  const isFree = last === undefined || last.keyId === keyId || revoked.isRevoked(last.serial);
  if (isFree && await peers?.()?.claimName(host, keyId, known) !== false) return;
  throw new CodedError('input/invalid', `the host name ${host} is taken: choose another with `
    + `--name, or if that machine is gone, run \`novacron cert revoke host/${host}\` first`);
}

async function enrol(
  records: Records, request: Extract<AuthorityRequest, { kind: 'enrol' | 'join' }>,
): Promise<Signed> {
  const { dir, now, validMs, cluster = null } = records;
  const signing = new x509.Pkcs10CertificateRequest(request.requestPem);
  if (!await signing.verify() || signing.publicKey.algorithm.name !== 'Ed25519') {
    throw new CodedError('input/invalid',
      'the certificate request is not signed by an Ed25519 key');
  }
  if (request.kind === 'join' && cluster === null) {
    throw new CodedError('input/invalid', 'this endpoint was not set up by `novacron init` and '
      + 'has no cluster settings; use `novacron host join` and write host.json');
  }
  const key = new Uint8Array(signing.publicKey.rawData);
  const keyId = keyIdOf(key);
  const grant = await redeemJoinToken({ ...request, dir, keyId, nowMs: now() },
    async ({ host: named, hostClass }) => {
      refuseRevokedKey(records, keyId);
      // A promotion is for the machine that has the name.
      if (named !== null && hostClass === 'core') await refuseTakenName(records, named, keyId);
      if (named !== null) return named;
      if (request.kind === 'enrol') {
        throw new CodedError('input/invalid', 'this token is for `novacron join TOKEN`');
      }
      await refuseTakenName(records, request.host, keyId);
      return request.host;
    });
  await records.claimToken?.({ id: request.id, keyId });
  // A machine may ask for less than its token grants, never for more.
  const asksForEdge = signing.subjectName.getField('OU').includes('edge');
  const identity: Identity = {
    role: 'host', name: grant.host, hostClass: asksForEdge ? 'edge' : grant.hostClass };
  return {
    certPem: await currentCertificate(records, request.kind, key,
      { identity, addresses: grant.addresses, validMs }),
    ...await trustFiles(dir),
    ...(request.kind === 'join' ? await settingsOf(records) : {}),
  };
}

/** The identity of a login, if the API server asks for it. */
function loginOf(records: Records, socket: TLSSocket, name: string): Identity {
  const client = identityUri(clientOf(records, socket).identity);
  if (client !== identityUri(apiIdentity)) {
    throw new CodedError('ownership/role', `logins are for operator/api to grant, not ${client}`);
  }
  if (isLogin({ role: 'operator', name })) return { role: 'operator', name };
  throw new CodedError('input/invalid', `${name} is not the name of a login`);
}

async function login(
  records: Records, socket: TLSSocket,
  { name, publicKey, validMs }: Extract<AuthorityRequest, { kind: 'login' }>,
): Promise<Signed> {
  const { dir, now, issued, cluster = null } = records;
  const [identity, key] = [loginOf(records, socket, name), loginKey(publicKey)];
  if (cluster === null) throw new CodedError('input/invalid', 'authority.json lacks `cluster`');
  // A revocation goes by the key, so a login with another's key would take that one with it.
  if (issued.some(({ keyId }) => keyId === keyIdOf(key))) {
    throw new CodedError('input/invalid', 'a login needs a new key');
  }
  const recent = issued.filter((one) =>
    isLogin(one.identity) && now() < one.notAfterMs + expiredKeptMs);
  if (recent.length >= loginCountMax) {
    throw new CodedError('input/invalid',
      `there were ${loginCountMax} logins in 30 days; give scripts a certificate of their own`);
  }
  const certPem = await currentCertificate(records, 'login', key,
    { identity, addresses: [], validMs: Math.min(validMs, loginLifeMs.max) });
  // A login runs no service that would report its roots.
  const stage = stageOf((await openAuthority(dir)).roots);
  await noteHolder(dir, new X509Certificate(certPem), stage, now());
  return { certPem, ...await trustFiles(dir), ...await settingsOf(records) };
}

async function logout(records: Records, socket: TLSSocket, name: string): Promise<object> {
  const { dir, now, peers } = records;
  const uri = identityUri(loginOf(records, socket, name));
  const isIn = (issued: Records['issued']): boolean =>
    issued.some(({ identity }) => identityUri(identity) === uri);
  if (!isIn(records.issued)) await peers?.()?.catchUp();
  if (isIn(records.issued) || isIn(await listCertificates(dir))) {
    await revokeCertificates(
      { dir, of: { identity: `operator/${name}` }, reason: 'the login ended', nowMs: now() });
    await records.onRevoked?.();
  }
  return { revoked: (await trustFiles(dir)).revoked };
}

/** The token keeps a script that repeats an old command from leading a host back. */
async function follow(
  records: Records, socket: TLSSocket, request: Extract<AuthorityRequest, { kind: 'follow' }>,
): Promise<object> {
  const { dir, now, cluster = null } = records;
  await checkJoinToken({ ...request, dir, keyId: clientOf(records, socket).keyId, nowMs: now() });
  if (cluster === null) throw new CodedError('input/invalid', 'authority.json lacks `cluster`');
  await mergeRevocations({ dir, packed: request.revoked, nowMs: now() });
  return { cluster };
}

/** Uses a control token up for the client's key. */
async function grantBundle(
  records: Records, socket: TLSSocket, request: Extract<AuthorityRequest, { kind: 'bundle' }>,
): Promise<void> {
  const { dir, now } = records;
  const { identity: { role, name, hostClass }, keyId } = clientOf(records, socket);
  if (role !== 'host' || hostClass === 'edge') {
    throw new CodedError('ownership/role',
      `only a core host can become a control machine, and ${role}/${name} is none`);
  }
  await redeemJoinToken({ ...request, dir, keyId, nowMs: now() }, ({ host }) => {
    if (!existsSync(bundlePath(dir, request.id))) {
      throw new CodedError('input/invalid',
        'this token is for a host; create another with `novacron join-token --control`');
    }
    if (host === null || host === name) return name;
    throw new CodedError('input/invalid', `the token is for the host ${host}, not ${name}`);
  });
  await records.claimToken?.({ id: request.id, keyId });
}

/** A stolen root could sign a certificate for the endpoint, so a key also needs the address. */
function answerAuthority(
  { dir, listDir, now }: EndpointOptions, socket: TLSSocket, withKey: boolean,
): Promise<object> {
  const machines = listDir === undefined ? [] : usableCopy(listDir)?.machines ?? [];
  const isListed = machines.length > 1
    && machines.some(({ address }) => address === socket.remoteAddress);
  if (isEndpoint(holderOf(socket.getPeerX509Certificate()!)) && (isListed || !withKey)) {
    return stateOf(dir, now(), withKey);
  }
  throw new CodedError('ownership/role', 'this request is for the authority of a control machine');
}

/** The requests that read no list of certificates, because every machine repeats them. */
async function inform(
  options: EndpointOptions, revoked: RevocationList, socket: TLSSocket,
  request: Extract<AuthorityRequest, { kind: 'machines' | 'trust' | 'authority' }>,
): Promise<object> {
  const { dir, now } = options;
  const shown = socket.authorized ? socket.getPeerX509Certificate() : undefined;
  if (shown === undefined || revoked.isRevoked(shown.serialNumber)) {
    throw new CodedError('link/refused', 'this request needs a valid certificate of the cluster');
  }
  if (request.kind === 'machines') return machinesOf(options);
  if (request.kind === 'authority') return answerAuthority(options, socket, request.withKey);
  await fileIfLost(dir, shown);
  await noteHolder(dir, shown, request.stage, now());
  const { caPem, caPath } = await openAuthority(dir);
  const chainPem = isEndpoint(holderOf(shown)) ? newestChainPem(dir) : currentChainPem(dir, now());
  return { caPem, retiredPem: pemOf(readRetired(caPath)), chainPem };
}

async function respond(
  options: EndpointOptions, revoked: RevocationList, socket: TLSSocket, message: unknown,
): Promise<object> {
  try {
    const { success, data: request, error } = authorityRequest.safeParse(message);
    if (!success) throw new CodedError('input/invalid', z.prettifyError(error));
    const read = async () => ({ ...options, revoked, issued: await listCertificates(options.dir) });
    if (request.kind === 'machines' || request.kind === 'trust' || request.kind === 'authority') {
      return await inform(options, revoked, socket, request);
    }
    const shown = socket.authorized ? socket.getPeerX509Certificate() : undefined;
    if (shown !== undefined) await fileIfLost(options.dir, shown);
    const peers = options.peers?.();
    if (peers && shown) await fileFromPeers(options.dir, peers, shown);
    if (peers && 'requestPem' in request) {
      // A stranger must not make the authority read the ledger.
      const key = new x509.Pkcs10CertificateRequest(request.requestPem).publicKey.rawData;
      await checkJoinToken({
        ...request, dir: options.dir, keyId: keyIdOf(new Uint8Array(key)), nowMs: options.now() });
      await peers.catchUp();
    }
    // A revocation takes the lock itself.
    if (request.kind === 'follow') return await follow(await read(), socket, request);
    if (request.kind === 'logout') return await logout(await read(), socket, request.name);
    if (request.kind === 'bundle') {
      await withAuthorityLock(options.dir, async () => grantBundle(await read(), socket, request));
      return { bytes: await sendBundle(socket, bundlePath(options.dir, request.id)) };
    }
    const signed = await withAuthorityLock(options.dir, async () => {
      const records = await read();
      if (request.kind === 'login') return login(records, socket, request);
      return request.kind === 'renew' ? renew(records, socket) : enrol(records, request);
    });
    const published = peers?.publish(signed.certPem);
    // The ledger may be down for want of a renewal. A new key must be revocable everywhere.
    await (request.kind === 'renew' ? published?.catch(() => undefined) : published);
    return { ...signed, certPem: signed.certPem + currentChainPem(options.dir, options.now()) };
  } catch (error) {
    options.onRefused?.(error as Error, socket.remoteAddress);
    const { code, detail } = error instanceof CodedError ? error : new CodedError('input/invalid',
      "the request failed; see the log of the authority's endpoint");
    return { failure: failureReport(code, detail) };
  }
}

async function ownMaterial(
  { dir, now }: EndpointOptions, revoked: RevocationList,
): Promise<TlsMaterial> {
  const material = endpointMaterial(dir);
  const own = await readCertificate(material.certPath).catch(() => null);
  if (own === null || revoked.isRevoked(own.serial) || now() >= renewAtMs(own)
    || !isFromSigningRoot(dir, await readFile(material.certPath, 'utf8'))) {
    await issueCertificate({ dir, identity: endpointIdentity, addresses: [], nowMs: now() });
  }
  return material;
}

/** Serves until closed, on the machine that holds the authority. */
export async function serveAuthority(
  options: EndpointOptions,
): Promise<{ readonly port: number; readonly close: () => Promise<void> }> {
  const { dir, address, port, now } = options;
  const { caPath } = await openAuthority(dir);
  const revoked = openRevocationList({
    path: await createRevocationList({ dir, nowMs: now() }), caPath });
  let loadedRoots = '';
  // The chain ends with the root, which a new host compares with its token.
  const context = async (): Promise<SecureContextOptions> => {
    const { caPem, roots: [root, ...others] } = await openAuthority(dir);
    // A crash may have interrupted a step of a rotation.
    if (readRetired(caPath).length > 0 || others.length > 0) {
      await withAuthorityLock(dir, () => signRevocationsAgain(dir, now()));
    }
    const own = secureContextOptions(options.material ?? await ownMaterial(options, revoked));
    loadedRoots = caPem;
    return { ...own, cert: pemOf([new X509Certificate(String(own.cert)), root]) };
  };
  const server = createServer({
    // A joining host has no certificate yet; `renew` checks the client's.
    ...await context(), requestCert: true, rejectUnauthorized: false,
    handshakeTimeout: handshakeTimeoutMs,
  }, (socket) => {
    socket.setTimeout(exchangeTimeoutMs, () => socket.destroy());
    answerOnce(socket, exchangeTimeoutMs, async (message) =>
      ({ version: 1, ...await respond(options, revoked, socket, message) }));
  });
  server.maxConnections = connectionCountMax;
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  await once(server.listen(port, address), 'listening');
  const every = (ms: number, work: () => Promise<void>): NodeJS.Timeout => setInterval(
    () => void work().catch((error: Error) => options.onRefused?.(error, undefined)), ms);
  let isLoading = false;
  const timers = [
    every(ownRenewalPollMs, async () => server.setSecureContext(await context())),
    every(rootsPollMs, async () => {
      if (await readFile(caPath, 'utf8') === loadedRoots || isLoading) return;
      isLoading = true;
      server.setSecureContext(await context().finally(() => { isLoading = false; }));
    }),
    every(bundleSweepMs, () => removeExpiredBundles(dir, now())),
  ];
  return {
    port: (server.address() as AddressInfo).port,
    close: () => {
      for (const timer of timers) clearInterval(timer);
      return new Promise((resolve) => server.close(() => resolve()));
    },
  };
}
