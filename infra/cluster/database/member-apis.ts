/** The JSON APIs of etcd and Patroni, over mutual TLS. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { CodedError } from '../../../contracts/failures.ts';
import { answerBytesMax, readText } from '../../../lib/bounded-read.ts';
import { addressText, ports } from '../machine.ts';
import { credentialFiles, membersOf } from './config.ts';
import type { DatabaseConfig } from './config.ts';

const callMsMax = 5_000;

export const httpsUrl = (address: string, port: number): string =>
  `https://${addressText({ address, port })}`;

async function call(
  { credentialsDir }: DatabaseConfig, method: string, url: string, body?: object,
): Promise<string> {
  const { ca, cert, key } = credentialFiles(credentialsDir);
  try {
    const [response] = await once(request(url, {
      method, agent: false, signal: AbortSignal.timeout(callMsMax),
      ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key),
    }).on('error', () => undefined).end(JSON.stringify(body)), 'response') as [IncomingMessage];
    const answer = await readText(response, answerBytesMax, 'the answer');
    if (String(response.statusCode).startsWith('2')) return answer;
    throw new Error(`${response.statusCode} ${answer.trim().slice(0, 300)}`);
  } catch (error) {
    const { name, message } = error as Error;
    throw new CodedError('host/unreachable',
      `${url}: ${name === 'AbortError' ? `no answer in ${callMsMax} ms` : message}`, error);
  }
}

/** Asks one machine after another, and throws with the reasons of all. */
export async function askEtcd<Answer>(
  config: DatabaseConfig, path: string, body: object,
): Promise<Answer> {
  const reasons: string[] = [];
  for (const { address } of membersOf(config)) {
    try {
      const url = `${httpsUrl(address, ports.etcd)}/v3/${path}`;
      return JSON.parse(await call(config, 'POST', url, body)) as Answer;
    } catch (error) {
      reasons.push(error instanceof CodedError ? error.detail : String(error));
    }
  }
  throw new CodedError('host/unreachable', reasons.join('; '));
}

export interface EtcdMember {
  /** A 64-bit number. */
  readonly ID: string;
  /** Missing until the member has started once. */
  readonly name?: string;
  readonly peerURLs: readonly string[];
  readonly isLearner?: boolean;
}

/** Each action returns the members after it. */
export const etcdMembers = async (
  config: DatabaseConfig, action: 'list' | 'add' | 'promote' | 'remove', body: object = {},
): Promise<EtcdMember[]> => (
  await askEtcd<{ members?: EtcdMember[] }>(config, `cluster/member/${action}`, body)
).members ?? [];

export const etcdMemberAt = (
  members: readonly EtcdMember[], address: string,
): EtcdMember | undefined =>
  members.find(({ peerURLs }) => peerURLs.includes(httpsUrl(address, ports.etcdPeers)));

/** Only a voter that reaches a majority answers this read. */
export const isEtcdVoting = (config: DatabaseConfig, address: string): Promise<boolean> =>
  call(config, 'POST', `${httpsUrl(address, ports.etcd)}/v3/kv/range`, { key: btoa('health') })
    .then(() => true, () => false);

/** What Patroni says about its own PostgreSQL. */
export interface PatroniStatus {
  readonly state: string;
  /** Patroni 3 calls the primary `master`. */
  readonly role: string;
  /** On the primary: the standbys that are connected. */
  readonly replication?: readonly {
    readonly application_name: string; readonly state: string; readonly sync_state: string;
  }[];
}

export const isPrimary = (status: PatroniStatus | null): boolean =>
  status?.state === 'running' && ['primary', 'master'].includes(status.role);

export const askPatroni = (
  config: DatabaseConfig, address: string, route: `${string} /${string}`, body?: object,
): Promise<string> => {
  const [method = '', path = ''] = route.split(' ');
  return call(config, method, `${httpsUrl(address, ports.patroni)}${path}`, body);
};

/** Null if it does not answer. */
export const patroniStatus = (
  config: DatabaseConfig, address: string,
): Promise<PatroniStatus | null> => askPatroni(config, address, 'GET /patroni')
  .then((answer) => JSON.parse(answer) as PatroniStatus).catch(() => null);
