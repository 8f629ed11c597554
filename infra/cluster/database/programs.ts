/** Finds the distribution's PostgreSQL, Patroni and etcd, and checks that they can run here. */
import { globSync } from 'node:fs';
import { CodedError } from '../../../contracts/failures.ts';
import { hasTemporalServer } from '../../temporal/programs.ts';
import { findProgram, requireFreePorts } from '../detect.ts';
import { ports } from '../machine.ts';
import type { HostChoices, Machine } from '../machine.ts';

/** That of Debian 12. */
const majorMin = 15;

export const programDirOf = (major: number | '*'): string => `/usr/lib/postgresql/${major}/bin`;

/** The major versions of PostgreSQL's server on this machine, newest first. */
export const installedMajors = (): number[] => globSync(`${programDirOf('*')}/postgres`)
  .map((path) => Number(path.split('/').at(-3))).filter((major) => major >= majorMin)
  .toSorted((a, b) => b - a);

type Supervised = Pick<HostChoices, 'systemd'>;

/** Why this machine cannot run the database; null if it can. `major` is that of the others. */
function databaseObstacle({ systemd }: Supervised, major?: number): string | null {
  if (!systemd) return 'it needs systemd, and neither --dir nor --no-systemd';
  if (!hasTemporalServer()) return "this installation lacks Temporal's server; use the package";
  const hasServer = installedMajors().some((one) => one === (major ?? one));
  const missing = [
    ...hasServer ? [] : [major === undefined ? 'postgresql' : `postgresql-${major}`],
    ...findProgram('patroni') === undefined ? ['patroni', 'python3-etcd'] : [],
    ...findProgram('etcd') === undefined ? ['etcd-server'] : [],
  ];
  return missing.length === 0 ? null : `it needs \`apt-get install ${missing.join(' ')}\``;
}

export function requireDatabasePrograms(host: Supervised, major?: number): void {
  const obstacle = databaseObstacle(host, major);
  if (obstacle === null) return;
  throw new CodedError('control/refused', `PostgreSQL cannot run here: ${obstacle}`);
}

/** A new control plane does without a database that cannot run here, and says so. */
export function settleDatabase(machine: Machine, report: (line: string) => void): Machine {
  const { host, founder } = machine;
  const obstacle = databaseObstacle(host);
  if (!founder?.database || obstacle === null) return machine;
  if (host.systemd) {
    report(`warning: no PostgreSQL, because ${obstacle}. Until \`novacron control promote\`, `
      + 'the cluster uses SQLite and can have only one control machine');
  }
  return { ...machine, founder: { ...founder, database: false } };
}

export const requireDatabasePorts = ({ address }: HostChoices): Promise<void> => requireFreePorts(
  address, [ports.postgresql, ports.patroni, ports.etcd, ports.etcdPeers, ports.temporalRelay]);
