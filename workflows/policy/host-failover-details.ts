/** Markdown summary of a host or site failover for Temporal's UI. Pure. */
import type {
  FailoverStatus, HostFailoverRow, OfHost, OfSite,
} from '../../contracts/host-failover.ts';
import { firstOf } from './evacuation-details.ts';
import { nameOf } from './host-failover-plan.ts';

const vmLine = ({ vm, state, target, failure }: HostFailoverRow): string => `- \`${vm}\` `
  + `**${state}**${target === null ? '' : ` on \`${target}\``}`
  + (failure === null ? '' : `: ${failure.message} (\`${failure.code}\`) ${failure.detail}`);

/** The state, the counts, and the VMs that are starting or could not start. */
export function hostFailoverDetails(
  { rows, outcome, ...of }: Pick<FailoverStatus, 'rows' | 'outcome'> & (OfHost | OfSite),
): string {
  const runningCount = rows.filter(({ state }) => state === 'running').length;
  const failure = outcome?.failure ?? null;
  return [
    `\`${nameOf(of)}\`: **${outcome?.kind ?? 'running'}**`
      + (failure === null ? '' : `: ${failure.message} (\`${failure.code}\`): ${failure.detail}`),
    `${runningCount} of ${rows.length} VMs run elsewhere`,
    ...firstOf(rows.filter(({ state }) => state !== 'running' && state !== 'waiting').map(vmLine)),
  ].join('\n\n');
}
