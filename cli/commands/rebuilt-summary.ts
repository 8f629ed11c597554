/** What `init --restore` and `init --adopt` tell the operator beyond what `init` does. */
import type { Rebuilt } from '../../infra/cluster/restore/rebuild.ts';
import type { Restored } from '../../infra/cluster/restore/restore.ts';
import { table, type CommandResult } from '../output.ts';
import { timeText } from './api/time-text.ts';

export type Summary = Pick<CommandResult, 'fields' | 'lines'>;

/** Names and rows that are printed; `--json` has them all. */
const shownCountMax = 20;

const namesText = (names: readonly string[]): string => names.slice(0, shownCountMax).join(', ')
  + (names.length > shownCountMax ? ` and ${names.length - shownCountMax} more` : '');

const replacedLines = ({ replacedDir }: Rebuilt): string[] =>
  (replacedDir === null ? [] : [`What this machine had before is in ${replacedDir}.`]);

function tokenLines(tokens: Restored['tokens']): string[] {
  if (tokens === null || tokens.length === 0) return [];
  return ['', 'These API tokens work, even if you revoked them after the backup:',
    ...table(['  TOKEN', 'ROLE', 'CREATED BY'], tokens.slice(0, shownCountMax)
      .map(({ name, role, createdBy }) => [`  ${name}`, role, createdBy])),
    ...tokens.length > shownCountMax ? ['  `novacron token list` shows the others.'] : []];
}

export function restoredSummary(restored: Restored): Summary {
  const { path, manifest: { takenAtMs, warnings }, lostHost, hosts, heardHosts } = restored;
  const { tokens, reconciliation, replacedDir, hasMoved, controlMachines } = restored;
  const held = reconciliation.held.map(({ vm }) => vm);
  return {
    fields: { restored: {
      path, takenAtMs, warnings, lostHost, hosts, heardHosts, hasMoved, tokens, replacedDir,
      heldVms: held, controlMachines,
    } },
    lines: [
      '', `Restored from the backup of ${timeText(takenAtMs)}. The hosts report what became of`,
      'their VMs; other changes and audit records since then are lost.',
      'The services have new certificates. Replace any copy, such as in a serverless function.',
      ...warnings.map((warning) => `warning: ${warning}`), ...replacedLines(restored),
      ...hosts.length === 0 || heardHosts.length > 0 ? []
        : ['warning: no host gave its revocation list. Revoke again what you revoked since.'],
      ...lostHost === null ? []
        : [`The ledger no longer waits for ${lostHost}. That machine must stay off.`],
      ...controlMachines.length === 0 ? [] : [
        `This is now the only control machine. Join ${namesText(controlMachines)} again, each with `
          + 'a token of',
        `\`novacron join-token --control\`${hasMoved ? ' and the option --adopt' : ''}.`],
      ...held.length === 0 ? []
        : [`These VMs wait for their hosts; see \`novacron group reconcile\`: ${namesText(held)}`],
      ...tokenLines(tokens),
    ],
  };
}

export const adoptedSummary = (adopted: Rebuilt): Summary => ({
  fields: { adopted: { replacedDir: adopted.replacedDir } },
  lines: [
    '', 'This is a new cluster that takes its VMs from the hosts. These are lost:',
    '  - API tokens, logins and operators\' certificates, templates, pools, schedules and flags',
    '  - projects and their quotas, the audit log, drill reports and cloud standbys',
    '  - prices, DNS zones, e-mail settings and firewall rule sets; a missing set allows nothing',
    '  - the keys of encrypted VMs. Migrate each such VM live BEFORE ITS HOST REBOOTS, or its',
    '    disks are lost; `novacron status` names them',
    '  - the list of repositories. Protected VMs get no recovery points until you repeat',
    '    `novacron repository add` with the same name and key file; the hosts do not have the key',
    '  - VMs whose host does not join, unless you recover them from a repository',
    ...replacedLines(adopted),
  ],
});
