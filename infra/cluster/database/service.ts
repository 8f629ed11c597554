/** What the processes of novacron-etcd and novacron-database have in common. */
import type { ChildProcess } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { pino, stdTimeFunctions } from 'pino';
import type { Logger } from 'pino';
import { awaitAddressesAndMounts } from '../../../lib/boot-wait.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { readConfig } from '../../temporal/config-file.ts';
import { databaseConfig, isListed } from './config.ts';
import type { DatabaseConfig } from './config.ts';

const everyMs = 1_000;

export interface DatabaseService {
  readonly config: DatabaseConfig;
  readonly log: Logger;
}

export async function openService(name: string): Promise<DatabaseService> {
  const config = readConfig(databaseConfig);
  const log = pino({ base: { process: name }, timestamp: stdTimeFunctions.isoTime });
  await awaitAddressesAndMounts(config, log);
  if (!isListed(config)) log.warn('this is not a control machine; run `novacron join TOKEN` here');
  await pollUntil(() => isListed(config), { timeoutMs: Infinity, intervalMs: everyMs });
  return { config, log };
}

/** Repeats `attempt` until it returns a value, and logs each new reason for which it fails. */
export async function persist<Result>(
  { log }: DatabaseService, what: string, attempt: () => Promise<Result | undefined>,
  pauseMs = everyMs,
): Promise<Result> {
  for (let lastReason = ''; ; await sleep(pauseMs)) {
    try {
      const result = await attempt();
      if (result !== undefined) return result;
      lastReason = '';
    } catch (error) {
      const reason = (error as Error).message;
      if (reason !== lastReason) log.warn({ reason }, `${what} failed; will retry`);
      lastReason = reason;
    }
  }
}

/** This process ends with its child, and systemd then kills whatever that has left. */
export function liveWith(service: DatabaseService, child: ChildProcess): void {
  const { config, log } = service;
  const stop = (): boolean => child.kill('SIGTERM');
  process.on('SIGTERM', stop).on('SIGINT', stop);
  void persist(service, 'reading the list', async () => (isListed(config) ? undefined : stop()));
  child.on('error', ({ message }) => {
    log.fatal({ reason: message }, `${child.spawnfile} can't be started; install its package`);
    process.exit(1);
  });
  child.on('exit', (code, signal) => {
    log.info({ code, signal }, `${child.spawnfile} has ended`);
    process.exit(code ?? Number(signal !== 'SIGTERM'));
  });
}
