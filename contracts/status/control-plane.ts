/** How many control machines may fail, judged from what the ledger knows. It is pure. */
import { keepsUp } from '../ledger-group.ts';
import type { LedgerGroupView } from '../ledger-group.ts';
import type { ControlMachines } from '../ledger/control-machines.ts';
import { isSilent } from '../limits.ts';
import type { HostView } from '../ownership.ts';
import { databaseCheck } from './database-health.ts';

export interface ControlPlaneStatus {
  readonly machines: readonly string[];
  /** Those that lack a vote, are behind, or report a problem of their database. */
  readonly unready: readonly string[];
  readonly toleratedLossCount: number;
}

export const toleratedLossCount = (count: number, readyCount: number): number =>
  Math.max(0, readyCount - Math.floor(count / 2) - 1);

export const toleranceText = (count: number): string => (count === 0
  ? 'no control machine may fail' : `any ${count === 1 ? 'one' : count} of them may fail`);

const hasDatabaseProblem = ({ problems = [] }: HostView): boolean =>
  problems.some(({ check }) => check === databaseCheck);

export function controlPlaneStatus(
  list: ControlMachines, group: LedgerGroupView | null, hosts: readonly HostView[],
): ControlPlaneStatus {
  const isReady = (name: string): boolean => {
    const member = group?.members.find((one) => one.name === name);
    const host = hosts.find(({ facts }) => facts.name === name);
    return (group === null || (member?.role === 'voter' && keepsUp(member)))
      && host !== undefined && !isSilent(host) && !hasDatabaseProblem(host);
  };
  const machines = list.machines.map(({ name }) => name).toSorted();
  const unready = machines.filter((name) => !isReady(name));
  return {
    machines, unready,
    toleratedLossCount: toleratedLossCount(machines.length, machines.length - unready.length),
  };
}

/** For a majority, a member whose etcd or PostgreSQL is not ready counts as silent. */
export const withDatabaseHealth = (
  group: LedgerGroupView | null, hosts: readonly HostView[],
): LedgerGroupView | null => group && { ...group, members: group.members.map((member) =>
  (hosts.some((host) => host.facts.name === member.name && hasDatabaseProblem(host))
    ? { ...member, decides: false, silentForMs: Number.MAX_SAFE_INTEGER } : member)) };
