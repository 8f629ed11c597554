/** `novacron control list`: each control machine's part in the ledger, PostgreSQL and etcd. */
import { CodedError } from '../../../contracts/failures.ts';
import { keepsUp } from '../../../contracts/ledger-group.ts';
import type { LedgerGroupView } from '../../../contracts/ledger-group.ts';
import { membersOf } from '../database/config.ts';
import { readDatabaseConfig } from '../database/files.ts';
import { isCurrent, readDatabaseStates } from '../database/health.ts';
import type { DatabaseState } from '../database/health.ts';
import { etcdMemberAt, etcdMembers, isEtcdVoting } from '../database/member-apis.ts';
import type { Machine } from '../machine.ts';
import { askLedger } from '../upgrade/clients.ts';

export interface MachineRow {
  readonly name: string;
  readonly address: string;
  /** `unknown` while the ledger has no leader. */
  readonly ledger: 'leader' | 'voter' | 'no vote' | 'down' | 'unknown';
  readonly database: DatabaseState | 'none';
  readonly etcd: 'voter' | 'no vote' | 'down' | 'none';
}

function ledgerState(
  group: LedgerGroupView | null | undefined, name: string,
): MachineRow['ledger'] {
  if (group === undefined) return 'unknown';
  const own = group?.members.find((one) => one.name === name);
  if (group === null || own?.decides) return 'leader';
  if (own?.role !== 'voter') return 'no vote';
  return keepsUp(own) ? 'voter' : 'down';
}

export async function readOverview(machine: Machine): Promise<MachineRow[]> {
  const { layout, host, founder, authority } = machine;
  if (founder === null) {
    throw new CodedError('input/invalid',
      `run this on a control machine, such as ${authority.address}`);
  }
  const group = askLedger(machine, (ledger) => ledger.readGroup()).catch(() => undefined);
  if (!founder.database) {
    const { name, address } = host;
    const ledger = ledgerState(await group, name);
    return [{ name, address, ledger, database: 'none', etcd: 'none' }];
  }
  const config = readDatabaseConfig(layout);
  const [states, inEtcd] =
    [readDatabaseStates(config), etcdMembers(config, 'list').catch(() => null)];
  const etcdState = async (address: string): Promise<MachineRow['etcd']> => {
    if (await isEtcdVoting(config, address)) return 'voter';
    const members = await inEtcd;
    const own = members && etcdMemberAt(members, address);
    return own === undefined || own?.isLearner ? 'no vote' : 'down';
  };
  return Promise.all(membersOf(config).toSorted((a, b) => a.name.localeCompare(b.name))
    .map(async ({ name, address }) => ({
      name, address, etcd: await etcdState(address), ledger: ledgerState(await group, name),
      database: (await states).get(name) ?? 'down',
    })));
}

/** Whether the machine votes in both groups and has a current copy of the database. */
export const isComplete = ({ ledger, database, etcd }: MachineRow): boolean =>
  ['leader', 'voter'].includes(ledger) && etcd === 'voter'
  && database !== 'none' && isCurrent(database);
