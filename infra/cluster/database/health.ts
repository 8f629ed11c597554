/** The state of the database on each control machine. */
import { tolerantCountMin } from '../../../contracts/ledger/control-machines.ts';
import { hasEtcdState, isListed, membersOf } from './config.ts';
import type { DatabaseConfig } from './config.ts';
import { isEtcdVoting, isPrimary, patroniStatus } from './member-apis.ts';
import type { PatroniStatus } from './member-apis.ts';

export type DatabaseState = 'primary' | 'synchronous standby' | 'standby' | 'catching up' | 'down';

/** Goes by the primary's word, because a standby that cannot replicate also says `running`. */
export function databaseState(
  name: string, statuses: ReadonlyMap<string, PatroniStatus | null>,
): DatabaseState {
  const own = statuses.get(name) ?? null;
  if (own === null) return 'down';
  if (isPrimary(own)) return 'primary';
  const link = [...statuses.values()].filter(isPrimary).flatMap((one) => one?.replication ?? [])
    .find((one) => one.application_name === name && one.state === 'streaming');
  if (link === undefined) return /stop|fail|crashed/.test(own.state) ? 'down' : 'catching up';
  return link.sync_state === 'sync' ? 'synchronous standby' : 'standby';
}

export const isCurrent = (state: DatabaseState | undefined): boolean =>
  state !== undefined && state !== 'down' && state !== 'catching up';

export type DatabaseStates = ReadonlyMap<string, DatabaseState>;

export async function readDatabaseStates(config: DatabaseConfig): Promise<DatabaseStates> {
  const statuses = new Map(await Promise.all(membersOf(config).map(async ({ name, address }) =>
    [name, await patroniStatus(config, address)] as const)));
  return new Map([...statuses.keys()].map((name) => [name, databaseState(name, statuses)]));
}

/** Why this machine does not do its part for the database; null if it does. */
export async function ownProblem(
  config: DatabaseConfig, states: DatabaseStates,
): Promise<string | null> {
  if (!isListed(config)) return 'this machine was removed; run `novacron join TOKEN` on it';
  const isReplicated = states.size >= tolerantCountMin;
  const needsVote = isReplicated || hasEtcdState(config);
  if (needsVote && !await isEtcdVoting(config, config.listen.address)) {
    return 'etcd is down, has no vote yet or lacks a majority; see `journalctl -u novacron-etcd`';
  }
  const own = states.get(config.name);
  if (!isCurrent(own)) return `PostgreSQL is ${own}; see \`journalctl -u novacron-database\``;
  return isReplicated && ![...states.values()].includes('synchronous standby')
    ? 'PostgreSQL has no synchronous standby; see `novacron control list`' : null;
}
