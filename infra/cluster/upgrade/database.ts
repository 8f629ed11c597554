/** The database's part of an upgrade: this machine's members of etcd and PostgreSQL. */
import { CodedError } from '../../../contracts/failures.ts';
import { tolerantCountMin } from '../../../contracts/ledger/control-machines.ts';
import { isComplete, readOverview } from '../control/overview.ts';
import { readDatabaseConfig } from '../database/files.ts';
import { ownProblem, readDatabaseStates } from '../database/health.ts';
import type { Machine } from '../machine.ts';
import { refusal, restartStep, type Planner } from './step.ts';

/** A machine that does not work anyway costs no majority. */
async function requireSparable(machine: Machine): Promise<void> {
  const rows = await readOverview(machine);
  const away = rows.filter((one) => !isComplete(one)).map(({ name }) => name);
  if (rows.length < tolerantCountMin || away.includes(machine.host.name)) return;
  if (2 * (rows.length - away.length - 1) > rows.length) return;
  throw refusal(`the database would stop while this machine restarts. Bring back ${
    away.join(' and ')} first; see \`novacron control list\``);
}

export const databaseSteps: Planner = async (upgrade) => {
  const { machine } = upgrade;
  if (!machine.founder?.database) return [];
  const config = readDatabaseConfig(machine.layout);
  const works = async (): Promise<void> => {
    const problem = await ownProblem(config, await readDatabaseStates(config));
    if (problem !== null) throw new CodedError('host/unreachable', problem);
  };
  const steps = [
    await restartStep(upgrade, 'database',
      'restart PostgreSQL; a standby takes over if this is the primary', works),
    await restartStep(upgrade, 'etcd', 'restart etcd', works),
  ];
  if (steps.some(({ isBehind }) => isBehind)) await requireSparable(machine);
  return steps;
};
