/** `novacron site status`: the site group as seen from this site. */
import { noSiteReplicas } from '../../client/backend.ts';
import type { SiteGroupView, SiteMemberView } from '../../contracts/sites/group.ts';
import { exitCodes } from '../exit-codes.ts';
import { table, type CommandResult } from '../output.ts';

const opinionOf = ({ isLiar, standing, score }: SiteMemberView): string =>
  (isLiar ? 'proven Byzantine' : standing === 'trusted' ? standing
    : `${standing} (${score.toFixed(2)})`);

function remarksOn({ members, isChanging }: SiteGroupView): string[] {
  const kept = members.filter(({ isLiar, hasVote }) => isLiar && hasVote);
  const isFull = members.every(({ hasVote }) => hasVote);
  return [
    ...(isChanging ? ['the set of voting sites is changing'] : []),
    ...(kept.length === 0 || isChanging ? [] : [`${kept.map(({ name }) => name).join(', ')} `
      + 'keeps its vote, because fewer than four sites tolerate no fault. The group tolerates this '
      + `fault but no other${isFull ? '; a group created with a spare site replaces it' : ''}`]),
  ];
}

export function siteStatus(group: SiteGroupView | null): CommandResult {
  if (group === null) throw noSiteReplicas();
  const rows = group.members.map((member) => [
    member.name, member.hasVote ? 'yes' : 'no',
    member.name === group.self ? 'this site' : opinionOf(member), member.offences.join(', ') || '-',
  ]);
  return {
    exitCode: exitCodes.ok, fields: { ...group },
    lines: [
      ...table(['SITE', 'VOTE', 'OPINION', 'FOUND'], rows),
      `event ${group.sequence}; ${group.primary} is primary`, ...remarksOn(group),
    ],
  };
}
