/** Figures of a site's voice; none of the other sites while another machine speaks. */
import { Gauge } from 'prom-client';
import type { Registry } from 'prom-client';
import type { SiteMemberView } from '../../contracts/sites/group.ts';
import type { SiteReplica } from './replica.ts';

const ofMembers: readonly (readonly [string, string, (member: SiteMemberView) => number])[] = [
  ['trust', 'What this site thinks of that one, 0 to 1; suspect below 0.5', ({ score }) => score],
  ['vote', '1 for a site that votes, 0 for one that does not', ({ hasVote }) => Number(hasVote)],
  ['liar', '1 for a site that is proven to lie', ({ isLiar }) => Number(isLiar)],
];

export function addSiteMetrics(
  registers: [Registry], voice: () => Pick<SiteReplica, 'sequence' | 'view' | 'look'> | null,
): void {
  for (const figure of ['sequence', 'view'] as const) {
    new Gauge({
      name: `novacron_site_${figure}`, help: `Group of sites: ${figure}; 0 while another speaks`,
      registers,
      collect() {
        this.set(voice()?.[figure] ?? 0);
      },
    });
  }
  for (const [figure, help, valueOf] of ofMembers) {
    new Gauge({
      name: `novacron_site_${figure}`, help, registers, labelNames: ['site'],
      collect() {
        this.reset();
        for (const member of voice()?.look().members ?? []) {
          this.set({ site: member.name }, valueOf(member));
        }
      },
    });
  }
}
