/** `novacron control remove`: takes a machine's votes and its control certificates. */
import { shareRevocations } from '../../../client/ledger/authority-records.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { readMachineList } from '../../../lib/control-plane/machine-list.ts';
import { giveToDirectoryOwner } from '../../../lib/directory-owner.ts';
import { originsOf } from '../backup/contents.ts';
import { readDatabaseConfig } from '../database/files.ts';
import { askPatroni, etcdMemberAt, etcdMembers } from '../database/member-apis.ts';
import type { Machine } from '../machine.ts';
import { controlIdentitiesOf, revokeIssued } from '../restore/old-cluster.ts';
import { askLedger } from '../upgrade/clients.ts';
import { storeMachineList } from './machine-list.ts';
import { askForVoters, changeList, entryOf, missingList, waitOut } from './members.ts';
import type { Report } from './members.ts';
import { isComplete, readOverview } from './overview.ts';
import type { MachineRow } from './overview.ts';

/** Why the others could not go on without this machine; null if they could. */
export function removalObstacle(rows: readonly MachineRow[], name: string): string | null {
  const rest = rows.filter((one) => one.name !== name && one.ledger !== 'no vote');
  if (rest.length === 0) return `no other machine has a vote; join a third before removing ${name}`;
  if (2 * rest.filter(isComplete).length > rest.length) return null;
  return `without ${name} there would be no majority. Bring back ${
    rest.filter((one) => !isComplete(one)).map((one) => one.name).join(' and ')
  }, or restore a backup; see \`novacron control list\``;
}

/** Returns what is still missing until another machine has the primary. */
async function movePrimary(machine: Machine, from: string): Promise<string | null> {
  const rows = await readOverview(machine);
  const [leader, candidate] = ['primary', 'synchronous standby']
    .map((state) => rows.find(({ database }) => database === state)?.name);
  if (leader !== from) return leader === undefined ? 'PostgreSQL has no primary' : null;
  await askPatroni(readDatabaseConfig(machine.layout), machine.host.address, 'POST /switchover',
    { leader, candidate });
  return `${from} still has PostgreSQL's primary`;
}

/** The list changes last, so that repeating an interrupted run still finds the machine. */
export async function removeMachine(machine: Machine, name: string, report: Report): Promise<void> {
  const [{ layout, host }, rows] = [machine, await readOverview(machine)];
  const { id, address } = entryOf(readMachineList(layout.etc), name);
  const obstacle = name === host.name
    ? 'run this on a control machine that stays' : removalObstacle(rows, name);
  if (obstacle !== null) throw new CodedError('control/refused', obstacle);
  await waitOut(() => movePrimary(machine, name), report);
  report(`taking the votes of ${name}`);
  const group = await askLedger(machine, (ledger) => ledger.readGroup());
  const voters = group?.members.filter((one) => one.role === 'voter' && one.id !== id) ?? [];
  await waitOut(() => askForVoters(machine, voters.map((one) => one.id)), report);
  const config = readDatabaseConfig(layout);
  await waitOut(async () => {
    const member = etcdMemberAt(await etcdMembers(config, 'list'), address);
    if (member !== undefined) await etcdMembers(config, 'remove', { ID: member.ID });
    return null;
  }, report);
  const dir = originsOf(layout)['authority'] ?? '';
  await revokeIssued(dir, controlIdentitiesOf(name), 'its control machine was removed');
  await storeMachineList(layout, await askLedger(machine, async (ledger) => {
    await shareRevocations({ dir, ledger, nowMs: Date.now() });
    await giveToDirectoryOwner(dir);
    return changeList(ledger, (list = missingList()) =>
      ({ ...list, machines: list.machines.filter((one) => one.id !== id) }));
  }));
}
