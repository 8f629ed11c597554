/** `novacron site status`: the group of sites as this one sees it. */
import type { SiteGroupView, SiteMemberView } from '../../contracts/sites/group.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { table } from '../output.ts';
import type { CommandResult } from '../output.ts';

const opinionOf = ({ isLiar, standing, score }: SiteMemberView): string =>
  (isLiar ? 'proven to lie' : standing === 'trusted' ? standing
    : `${standing} (${score.toFixed(2)})`);

function remarksOn({ members, isChanging }: SiteGroupView): string[] {
  const kept = members.filter(({ isLiar, hasVote }) => isLiar && hasVote);
  const isFull = members.every(({ hasVote }) => hasVote);
  return [
    ...(isChanging ? ['other sites have the votes soon'] : []),
    ...(kept.length === 0 || isChanging ? [] : [`${kept.map(({ name }) => name).join(', ')} `
      + 'keeps its vote: with less than four no site may fail. The group bears it, but no other '
      + `fault beside it${isFull ? '; a group that begins with a spare site replaces it' : ''}`]),
  ];
}

export async function siteStatus({ backend }: Context): Promise<CommandResult> {
  const group = await (await backend.site()).look();
  const rows = group.members.map((member) => [
    member.name, member.hasVote ? 'yes' : 'no',
    member.name === group.self ? 'this site' : opinionOf(member), member.offences.join(', ') || '-',
  ]);
  return {
    exitCode: exitCodes.ok, fields: { ...group },
    lines: [
      ...table(['SITE', 'VOTE', 'OPINION', 'FOUND'], rows),
      `event ${group.sequence}; ${group.primary} proposes`, ...remarksOn(group),
    ],
  };
}
