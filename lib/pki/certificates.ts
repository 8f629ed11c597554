/**
 * The cluster's certificate authority (CA): creates keys, issues and rotates certificates.
 * `revocation.ts` revokes them, `authority-endpoint.ts` enrols hosts and renews certificates, and
 * `tls.ts` checks them on a connection.
 *
 * The CA key is ECDSA P-256, because browsers (Temporal's UI calls the codec endpoint) reject
 * Ed25519 signatures in a chain. Keys of hosts, control workers, ledger, sites and lab are Ed25519:
 * the same key signs a host's records in the ledger. Keys of operator, codec, temporal and web are
 * P-256, because browsers hold them or connect to them. node:tls, Temporal's Rust core and Go's TLS
 * accept both.
 */
import 'reflect-metadata';
import { createHash, randomBytes, webcrypto, X509Certificate } from 'node:crypto';
import { mkdir, readFile, readdir } from 'node:fs/promises';
import { isIP } from 'node:net';
import { join } from 'node:path';
import * as x509 from '@peculiar/x509';
import { CodedError } from '../../contracts/failures.ts';
import { hostClasses, identityUri, parseIdentityUri } from '../../contracts/identity.ts';
import type { Identity, Role } from '../../contracts/identity.ts';
import { publicFileMode, secretFileMode, writeFileAtomically } from '../atomic-file.ts';
import {
  asWebCrypto, firstKeyName, newAuthorityKey, readAuthorityKey, spkiOf, type AuthorityKey,
} from './authority-key.ts';
import { currentChainPem } from './parent-chain.ts';
import { fingerprintOf, parseRoots, readAllRoots, type Roots } from './roots.ts';

const dayMs = 86_400_000;
/** Clocks of hosts may be this far behind the authority's. */
const clockSkewMs = 5 * 60_000;
const authorityValidDays = 3650;
/** Long enough for a quarter, short enough that rotation is exercised. */
export const defaultValidDays = 90;
/** Shorter certificates would expire between two attempts to renew them. */
const validMsMin = 30_000;
export const validDaysMax = 825;
const addressCountMax = 32;

const ed25519 = { name: 'Ed25519' } as const;
const p256 = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;

/** Key type of a role's certificates; hosts also sign ledger records with their key. */
export const keyTypeOfRole = (role: Role): 'ed25519' | 'p256' =>
  (['operator', 'codec', 'temporal', 'web'].includes(role) ? 'p256' : 'ed25519');

/** Generates a key pair of the role's key type. */
export const generateKeys = (role: Role): Promise<webcrypto.CryptoKeyPair> =>
  keyTypeOfRole(role) === 'p256'
    ? webcrypto.subtle.generateKey(p256, true, ['sign', 'verify'])
    : webcrypto.subtle.generateKey(ed25519, true, ['sign', 'verify']) as
      Promise<webcrypto.CryptoKeyPair>;

/** Files that a process needs for mutual TLS. */
export interface TlsMaterial {
  readonly certPath: string;
  readonly keyPath: string;
  readonly caPath: string;
}

/** An authority on disk: `ca.pem`, `ca-key.pem`, `issued/`, `revoked.json`, `tokens/`. */
export interface Authority {
  readonly dir: string;
  readonly caPath: string;
  readonly caPem: string;
  readonly roots: Roots;
  /** Of the root that signs; join tokens carry it. */
  readonly fingerprint: string;
}

/** A certificate as the authority lists it. */
export interface IssuedCertificate {
  readonly serial: string;
  readonly identity: Identity;
  readonly addresses: readonly string[];
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  /** SHA-256 of the public key. A renewal keeps it, a rotation changes it. */
  readonly keyId: string;
}

export interface IssuedFiles extends TlsMaterial, IssuedCertificate {}

/** DER as PEM. */
export const pemBlock = (label: string, der: ArrayBuffer): string => {
  const lines = Buffer.from(der).toString('base64').match(/.{1,64}/g) ?? [];
  return `-----BEGIN ${label}-----\n${lines.join('\n')}\n-----END ${label}-----\n`;
};
/** PEM as DER. */
export const pemBody = (pem: string): Buffer =>
  Buffer.from(pem.replace(/-----[A-Z ]+-----/g, '').replace(/\s/g, ''), 'base64');

/** The `keyId` of a public key in DER (SPKI). */
export const keyIdOf = (spki: Uint8Array): string =>
  createHash('sha256').update(spki).digest('hex');

/** Time from a certificate's issue to its expiry. */
export const lifeMsOf = ({ notBeforeMs, notAfterMs }: IssuedCertificate): number =>
  notAfterMs - notBeforeMs - clockSkewMs;

/** Throws `input/invalid` unless certificates may have this life. */
export function checkLife(validMs: number): void {
  if (validMs >= validMsMin && validMs <= validDaysMax * dayMs) return;
  throw new CodedError('input/invalid', `a certificate life of ${validMs / 1_000} s: write `
    + `${validMsMin / 1_000} s to ${validDaysMax} days`);
}

/** 126 random bits; the first digit is 4 to 7, so that no tool drops or adds a leading zero. */
function newSerial(): string {
  const serial = randomBytes(16);
  serial[0] = 0x40 | (serial[0] ?? 0) & 0x3f;
  return serial.toString('hex');
}

/** File stem of an identity's certificate inside the authority's folder: `host-h1`. */
export const identityFileStem = ({ role, name }: Identity): string => `${role}-${name}`;

/** The identity of an authority's endpoint, which renews this certificate itself. */
export const endpointIdentity: Identity = { role: 'control', name: 'enrolment' };
export const isEndpoint = (identity: Identity | null): boolean =>
  identity?.role === endpointIdentity.role && identity.name === endpointIdentity.name;

/** The subject of an identity's certificate or certificate request. */
export function subjectOf(identity: Identity): string {
  const commonName = `CN=${identityFileStem(identity)}`;
  return identity.hostClass === undefined ? commonName : `OU=${identity.hostClass}, ${commonName}`;
}

/** The identity in a certificate's SAN, with the class in its subject; null if it has none. */
export function holderOf(certificate: X509Certificate): Identity | null {
  const { identity } = subjectAlternativeNames(certificate.subjectAltName ?? '');
  if (identity?.role !== 'host') return identity;
  // Node gives no text for an empty subject.
  const fields = (certificate.subject ?? '').split('\n');
  const hostClass = hostClasses.find((one) => fields.includes(`OU=${one}`));
  return hostClass === undefined ? identity : { ...identity, hostClass };
}

async function readOr(path: string, what: string): Promise<string> {
  try {
    return await readFile(path, 'utf8');
  } catch (error) {
    throw new CodedError('input/invalid', `${path}: ${what}`, error);
  }
}

function nameOf(subject: string): x509.Name {
  try {
    const name = new x509.Name(subject);
    if (subject.length <= 500 && name.getField('CN').length === 1) return name;
  } catch {
    // It has a field that the library does not know.
  }
  throw new CodedError('input/invalid', `the subject ${JSON.stringify(subject.slice(0, 80))}: `
    + 'write up to 500 characters with one CN, such as "C=DE, O=Example, CN=VMs 2027"');
}

/** Roots are ordered by their start, so a new one starts `after` the last by any clock. */
export async function createRoot({ key, subject, nowMs, after }: {
  readonly key: AuthorityKey; readonly subject: string; readonly nowMs: number;
  readonly after?: X509Certificate;
}): Promise<X509Certificate> {
  const [{ algorithm, handle, crypto }, name] = [asWebCrypto(key), nameOf(subject)];
  const earliestMs = after === undefined ? 0 : Date.parse(after.validFrom) + 1_000;
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: newSerial(), subject: name, issuer: name,
    notBefore: new Date(Math.max(nowMs - clockSkewMs, earliestMs)),
    notAfter: new Date(nowMs + authorityValidDays * dayMs),
    signingAlgorithm: algorithm, publicKey: spkiOf(key), signingKey: handle,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(
        x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
      await x509.SubjectKeyIdentifierExtension.create(spkiOf(key)),
    ],
  }, crypto);
  return new X509Certificate(certificate.toString('pem'));
}

/**
 * Creates the authority in `dir`, or opens the existing one. The key is written (0600) before the
 * certificate, so a certificate always has its key.
 */
export async function createAuthority(
  { dir, nowMs, name = 'novacron' }: { dir: string; nowMs: number; name?: string },
): Promise<Authority> {
  await mkdir(join(dir, 'issued'), { recursive: true, mode: 0o755 });
  await mkdir(join(dir, 'tokens'), { recursive: true, mode: 0o700 });
  const existing = await readFile(join(dir, 'ca.pem'), 'utf8').catch(() => null);
  if (existing !== null) return openAuthority(dir);
  const key = await newAuthorityKey(null);
  const root = await createRoot({ key, nowMs, subject: `CN=${name} authority` });
  await writeFileAtomically(
    { path: join(dir, firstKeyName), data: key.text, mode: secretFileMode });
  await writeFileAtomically(
    { path: join(dir, 'ca.pem'), data: root.toString(), mode: publicFileMode });
  return openAuthority(dir);
}

/** Opens an authority that exists; `input/invalid` names the missing file. */
export async function openAuthority(dir: string): Promise<Authority> {
  const caPath = join(dir, 'ca.pem');
  const caPem = await readOr(caPath, 'no authority there; create one with `novacron cert init`');
  const roots = parseRoots(caPem, caPath);
  return { dir, caPath, caPem, roots, fingerprint: fingerprintOf(roots[0]) };
}

/** The fingerprints of all roots that the cluster has had. The first names it in backups. */
export const lineageOf = async (dir: string): Promise<string[]> =>
  readAllRoots((await openAuthority(dir)).caPath)
    .toSorted((a, b) => Date.parse(a.validFrom) - Date.parse(b.validFrom)).map(fingerprintOf);

export const isDnsName = (text: string): boolean =>
  /^(?=.{1,253}$)[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\.[a-z0-9-]{1,63})*$/.test(text);

function subjectNames(identity: Identity, addresses: readonly string[]): x509.JsonGeneralNames {
  const uri = identityUri(identity);
  if (parseIdentityUri(uri) === null) {
    throw new CodedError('input/invalid', `identity ${uri.slice(0, 80)} is not role/name`);
  }
  if (addresses.length > addressCountMax) {
    throw new CodedError('input/invalid', `more than ${addressCountMax} addresses`);
  }
  return [
    { type: 'url', value: uri },
    ...addresses.map((address) => {
      if (isIP(address) !== 0) return { type: 'ip' as const, value: address };
      if (isDnsName(address)) return { type: 'dns' as const, value: address };
      throw new CodedError('input/invalid',
        `address ${JSON.stringify(address.slice(0, 80))}: write an IP address or a DNS name`);
    }),
  ];
}

export interface CertificateRequest {
  readonly dir: string;
  readonly identity: Identity;
  /** IP addresses and DNS names for clients that check them (Temporal, browsers). */
  readonly addresses: readonly string[];
  readonly validDays?: number;
  /** Overrides `validDays`. */
  readonly validMs?: number | undefined;
  readonly nowMs: number;
}

/**
 * Where the authority files a certificate. Release 0.2.0 may still be running, or be gone back to;
 * it reads every `.pem` there, and fails on a role that it does not know.
 */
export const issuedPath = (dir: string, { serial, identity }: IssuedCertificate): string =>
  join(dir, 'issued', `${serial}.${identity.role === 'web' ? 'crt' : 'pem'}`);

/** Signs a public key for an identity and files the certificate under `issued/`. */
export async function signCertificate(
  { dir, identity, addresses, validDays = defaultValidDays, validMs = validDays * dayMs, nowMs,
    publicKey }: CertificateRequest & { readonly publicKey: x509.PublicKeyType },
): Promise<{ readonly certPem: string; readonly issued: IssuedCertificate }> {
  if (!Number.isInteger(validDays) || validDays < 1 || validDays > validDaysMax) {
    throw new CodedError('input/invalid', `validDays ${validDays}: write 1 to ${validDaysMax}`);
  }
  checkLife(validMs);
  const [root] = (await openAuthority(dir)).roots;
  const ca = new x509.X509Certificate(root.toString());
  const { algorithm, handle, crypto } = asWebCrypto(await readAuthorityKey(dir, root));
  const serial = newSerial();
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: serial,
    subject: subjectOf(identity),
    issuer: ca.subjectName,
    notBefore: new Date(nowMs - clockSkewMs),
    notAfter: new Date(Math.min(nowMs + validMs, ca.notAfter.getTime())),
    signingAlgorithm: algorithm,
    publicKey: await x509.PublicKey.create(publicKey),
    signingKey: handle,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension(
        [x509.ExtendedKeyUsage.serverAuth, x509.ExtendedKeyUsage.clientAuth]),
      new x509.SubjectAlternativeNameExtension(subjectNames(identity, addresses)),
      await x509.AuthorityKeyIdentifierExtension.create(ca),
    ],
  }, crypto);
  const certPem = `${certificate.toString('pem')}\n`;
  const issued = describeCertificate(certPem);
  await writeFileAtomically({ path: issuedPath(dir, issued), data: certPem, mode: publicFileMode });
  return { certPem, issued };
}

/**
 * Issues a new key and certificate for an identity, written to `<outDir>/<role>-<name>.pem` and
 * `-key.pem` (0600). Each call makes a new pair; the old certificate stays valid until it expires
 * or is revoked, which gives a rotation its overlap.
 */
export async function issueCertificate(
  request: CertificateRequest & { readonly outDir?: string },
): Promise<IssuedFiles> {
  const { dir, identity, outDir = dir } = request;
  const keys = await generateKeys(identity.role);
  const { certPem, issued } = await signCertificate({ ...request, publicKey: keys.publicKey });
  const stem = join(outDir, identityFileStem(identity));
  const privateKey = await webcrypto.subtle.exportKey('pkcs8', keys.privateKey);
  const keyPath = `${stem}-key.pem`;
  await writeFileAtomically({
    path: keyPath, data: pemBlock('PRIVATE KEY', privateKey), mode: secretFileMode,
  });
  const data = certPem + currentChainPem(dir, request.nowMs);
  await writeFileAtomically({ path: `${stem}.pem`, data, mode: publicFileMode });
  return { certPath: `${stem}.pem`, keyPath, caPath: join(dir, 'ca.pem'), ...issued };
}

/**
 * Issues a new key and certificate with the addresses and class of the newest one. Running
 * processes load it within seconds (`followMaterial` in tls.ts); the old one stays valid.
 */
export async function rotateCertificate(
  { dir, identity, nowMs, outDir, validDays }: {
    readonly dir: string; readonly identity: Identity; readonly nowMs: number;
    readonly outDir?: string; readonly validDays?: number;
  },
): Promise<IssuedFiles> {
  const current = (await listCertificates(dir))
    .filter((one) => identityUri(one.identity) === identityUri(identity))
    .toSorted((a, b) => b.notBeforeMs - a.notBeforeMs)[0];
  if (current === undefined) {
    throw new CodedError('input/invalid',
      `${identity.role}/${identity.name}: no certificate to rotate; use \`novacron cert issue\``);
  }
  return issueCertificate({
    dir, identity: current.identity, nowMs, addresses: current.addresses,
    ...(outDir === undefined ? {} : { outDir }),
    ...(validDays === undefined ? {} : { validDays }),
  });
}

/** Reads serial, identity, addresses and validity of a PEM; `input/invalid` without an identity. */
export function describeCertificate(certPem: string): IssuedCertificate {
  const certificate = new X509Certificate(certPem);
  const identity = holderOf(certificate);
  if (identity === null) {
    throw new CodedError('input/invalid', 'the certificate carries no novacron identity');
  }
  return {
    serial: certificate.serialNumber.toLowerCase(),
    identity,
    addresses: subjectAlternativeNames(certificate.subjectAltName ?? '').addresses,
    notBeforeMs: Date.parse(certificate.validFrom),
    notAfterMs: Date.parse(certificate.validTo),
    keyId: keyIdOf(certificate.publicKey.export({ type: 'spki', format: 'der' })),
  };
}

/** Describes the certificate in a file; `input/invalid` names a missing or damaged one. */
export async function readCertificate(path: string): Promise<IssuedCertificate> {
  const pem = await readOr(path, "the certificate can't be read");
  try {
    return describeCertificate(pem);
  } catch (error) {
    throw new CodedError('input/invalid', `${path}: not a NovaCron certificate`, error);
  }
}

/**
 * Splits OpenSSL's text of a SAN. Exactly one novacron URI gives an identity; none, several or a
 * quoted entry (a name with a comma inside, which no certificate of ours has) give none.
 */
export function subjectAlternativeNames(
  text: string,
): { readonly identity: Identity | null; readonly addresses: readonly string[] } {
  const entries = text.includes('"') ? [] : text.split(', ');
  const of = (label: string): string[] =>
    entries.filter((entry) => entry.startsWith(label)).map((entry) => entry.slice(label.length));
  const identities = of('URI:').map(parseIdentityUri);
  const identity = identities.length === 1 ? identities[0] ?? null : null;
  return { identity, addresses: [...of('IP Address:'), ...of('DNS:')] };
}

export const oldestFirst = (a: IssuedCertificate, b: IssuedCertificate): number =>
  a.notBeforeMs - b.notBeforeMs || a.serial.localeCompare(b.serial);

/** By PEM, from the last listing. Parsing 10,000 takes seconds, and each request lists them. */
let described = new Map<string, IssuedCertificate>();

/** All certificates that this authority has issued and still keeps, oldest first. */
export async function listCertificates(dir: string): Promise<readonly IssuedCertificate[]> {
  await openAuthority(dir);
  const names = (await readdir(join(dir, 'issued'))).filter((name) => /\.(pem|crt)$/.test(name));
  const all = await Promise.all(names.map((name) =>
    readFile(join(dir, 'issued', name), 'utf8').then(
      (pem) => [[pem, described.get(pem) ?? describeCertificate(pem)] as const],
      // The authority may just have removed an expired one.
      (error: NodeJS.ErrnoException) => (error.code === 'ENOENT' ? [] : Promise.reject(error)))));
  described = new Map(all.flat());
  return [...described.values()].sort(oldestFirst);
}

/** Parses `role/name`; `input/invalid` lists the valid roles. */
export function parseIdentityText(text: string): Identity {
  const identity = parseIdentityUri(`novacron://${text}`);
  if (identity !== null) return identity;
  throw new CodedError('input/invalid', `${JSON.stringify(text.slice(0, 80))}: write role/name, ` +
    'role one of control, host, ledger, site, operator, codec, temporal, volume, web, lab');
}
