/**
 * `novacron login` and `logout`. A login is an operator's certificate on a key that is made here,
 * with a configuration that uses it. The host's own certificate plays no part.
 */
import { generateKeyPairSync } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { ApiCaller, callApi, type Server } from '../../client/api/api-caller.ts';
import { failureOfError } from '../../client/failure-of-error.ts';
import { operatorConfig } from '../../client/operator-config.ts';
import { CodedError } from '../../contracts/failures.ts';
import { secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { writeMachineList } from '../../lib/control-plane/machine-list.ts';
import { placeOfUrl } from '../../lib/control-plane/reach.ts';
import { readConfigFile, readInputFile, readInputText } from '../../lib/input-file.ts';
import { loginGrant } from '../../lib/pki/logins.ts';
import type { LoginGrant } from '../../lib/pki/logins.ts';
import { sharedFiles } from '../../lib/rpc/authority-wire.ts';
import { addressText, credentialsDir, temporalTargetOf } from './config-files.ts';
import { configPath, ports } from './machine.ts';
import type { Machine } from './machine.ts';

export type { Server };

/** The server to ask: the one that the user names, or that of this host's cluster. */
export function serverOf(machine: Machine | null, url?: string, ca?: string): Server {
  const clusterCaPath =
    machine === null ? undefined : join(credentialsDir(machine.layout, 'host'), 'ca.pem');
  const caPath = ca ?? clusterCaPath;
  if (url === undefined) {
    if (machine === null) {
      throw new CodedError('input/invalid', 'this machine has joined no cluster: name the address '
        + 'of its web page, as in `novacron login https://192.0.2.11:7443 --ca ca.pem`');
    }
    const address = addressText({ ...machine.authority, port: ports.web });
    return { url: `https://${address}`, caPath, clusterCaPath };
  }
  const given = URL.parse(url);
  const isLoopback = /^http:\/\/(localhost|127\.[\d.]+|\[::1\])(:\d+)?$/.test(given?.origin ?? '');
  if (given?.protocol === 'https:' || (given && isLoopback)) {
    return { url: `${given.origin}${given.pathname}`.replace(/\/+$/, ''), caPath };
  }
  // The text may be a token in the wrong place.
  throw new CodedError('input/invalid',
    'write the address as https://HOST:PORT; the token is read from standard input');
}

/** What a host adds: its runner, its image directories and its current revocation list. */
function keysOfHost(machine: Machine | null, caPem: string): object {
  if (machine === null) return {};
  const { layout, host: { name, images } } = machine;
  const dir = credentialsDir(layout, 'host');
  if (readFileSync(join(dir, 'ca.pem'), 'utf8') !== caPem) return {};
  const { imageDirectories = [images] } =
    readInputFile(configPath(layout, 'host')) as { imageDirectories?: string[] };
  // Only root may open the runner's socket; others reach consoles by the network.
  const localSocket = process.getuid?.() === 0 ? join(layout.run, 'host.sock') : undefined;
  return {
    revokedPath: join(dir, 'revoked.json'), hosts: { [name]: { localSocket, imageDirectories } } };
}

export interface LoginRequest {
  /** The configuration to write. Its folder is replaced. */
  readonly path: string;
  readonly server: Server;
  readonly machine: Machine | null;
  /** An API token, or that of an approved device flow. */
  readonly token: string;
  readonly valid: string;
}

async function store({ path, server, machine }: LoginRequest, grant: LoginGrant, key: string) {
  const [dir, { cluster, authority, uiUrl, caPem }] = [dirname(path), grant];
  const write = async (name: string, data: string): Promise<string> => {
    await writeFileAtomically({ path: join(dir, name), data, mode: secretFileMode });
    return join(dir, name);
  };
  await mkdir(dir, { recursive: true, mode: 0o700 });
  const tls = {
    certPath: await write('operator.pem', grant.certPem),
    keyPath: await write('operator-key.pem', key), caPath: await write('ca.pem', caPem),
  };
  await write('revoked.json', grant.revoked);
  if (grant.controlMachines !== undefined) {
    const used = [cluster.ledger, authority, placeOfUrl(new URL(server.url))];
    await writeMachineList(dir, grant.controlMachines, used.map(({ address }) => address));
  }
  const files = sharedFiles.parse(grant.files);
  for (const [name, data] of Object.entries(files)) await write(name, data);
  const caPath = server.caPath && await write('api-ca.pem', readInputText(server.caPath));
  await writeFileAtomically({ path, mode: secretFileMode, data: `${JSON.stringify({
    version: 1, temporal: { ...temporalTargetOf(cluster.temporal, dir, tls), uiUrl },
    ledger: cluster.ledger, tls, payloadKeysPath: join(dir, 'payload-keys.json'), authority,
    api: { url: server.url, caPath }, cloudDir: join(dirname(dir), 'clouds'),
    ...keysOfHost(machine, caPem),
  }, null, 2)}\n` });
}

/** Removes a login. Returns null if there is none, else why it could not be revoked, if so. */
export async function logOut(path: string): Promise<{ readonly problem: string | null } | null> {
  const exists = existsSync(path);
  const revoke = async (): Promise<null> => {
    const config = readConfigFile({ path, schema: operatorConfig });
    await new ApiCaller(config).call('DELETE /v1/session');
    return null;
  };
  const problem = !exists ? null : await revoke().catch((error: unknown) => {
    const { code, detail } = failureOfError(error);
    // The server refuses a login that has ended already.
    return code === 'api/unauthenticated' ? null : detail;
  });
  await rm(dirname(path), { recursive: true, force: true });
  return exists ? { problem } : null;
}

/** The remedies of the API's failures name settings that a login does not have yet. */
export function explained(error: unknown): never {
  const { code, detail } = failureOfError(error);
  if (code === 'api/unauthenticated') throw new CodedError('login/refused', detail);
  if (code !== 'api/unreachable') throw error;
  throw new CodedError('login/unreachable', detail.replace(/; name its authority.*/, ''), error);
}

/** A login that exists ends only once the new one is granted. */
export async function logIn(request: LoginRequest): Promise<LoginGrant> {
  const { path, server, token, valid } = request;
  if (!/^nc[td]_[\w-]{1,200}$/.test(token)) {
    throw new CodedError('login/refused', 'an API token is one word that starts with nct_');
  }
  const { publicKey, privateKey } = generateKeyPairSync('ec', {
    namedCurve: 'P-256', publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  });
  const grant = loginGrant.parse(await callApi(server,
    { route: 'POST /v1/logins', token, body: { publicKey, valid } }).catch(explained));
  await logOut(path);
  await store(request, grant, privateKey);
  return grant;
}
