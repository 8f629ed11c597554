/** The VMs of silent hosts, in `novacron vm stranded` and `novacron status`. */
import {
  commandFor, flagFor, prospectText, type StrandedVm,
} from '../../../client/diagnosis/stranded.ts';
import { done, table, type CommandResult } from '../../output.ts';

export const strandedResult = (vms: readonly StrandedVm[]): CommandResult =>
  done({ vms }, ...vms.length === 0 ? ['no VM is on a silent host']
    : table(['VM', 'HOST', 'WAS', 'DATA', 'NEXT'], vms.map((one) => [one.vm, one.host, one.desired,
      prospectText(one), commandFor(one) ?? `bring ${one.host} back`])));

const hostCountMax = 4;

export function strandedLines(all: readonly StrandedVm[]): string[] {
  const down = all.filter(({ desired }) => desired === 'running');
  const byHost = [...Map.groupBy(down, ({ host }) => host)].slice(0, hostCountMax);
  return down.length === 0 ? [] : ['', ...byHost.flatMap(([host, vms]) => {
    const { recover, failover, wait } = Object.groupBy(vms, ({ action }) => action);
    return [`${host} is silent. If it is lost:`,
      ...recover ? [`  ${recover.length} to recover: novacron recover --host ${host}${
        flagFor(recover)}`] : [],
      ...failover ? [`  ${failover.length} to fail over: novacron host failover ${host}${
        flagFor(failover)}`] : [],
      ...wait ? [`  ${wait.length} without a recovery point, which only ${host} can start`] : []];
  }), '`novacron vm stranded` lists the VMs of all silent hosts.'];
}
