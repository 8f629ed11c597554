/** Prometheus metrics of a site replica. Only the site's leader reports on the other sites. */
import { Gauge } from 'prom-client';
import type { Registry } from 'prom-client';
import type { SiteMemberView } from '../../contracts/sites/group.ts';
import type { SiteReplica } from './replica.ts';

const ofGroup = [
  ['sequence', 'Last executed PBFT sequence number; 0 unless this replica leads its site'],
  ['view', 'Current PBFT view; 0 unless this replica leads its site'],
] as const;
const ofMembers: readonly (readonly [string, string, (member: SiteMemberView) => number])[] = [
  ['trust', 'Reputation of the site, from 0 to 1; suspect below 0.5', ({ score }) => score],
  ['vote', '1 if the site votes, otherwise 0', ({ hasVote }) => Number(hasVote)],
  ['liar', '1 if the site is proven Byzantine, otherwise 0', ({ isLiar }) => Number(isLiar)],
];

export function registerSiteMetrics(
  registry: Registry, replica: () => Pick<SiteReplica, 'sequence' | 'view' | 'look'> | null,
): void {
  const registers = [registry];
  for (const [name, help] of ofGroup) {
    new Gauge({
      name: `novacron_site_${name}`, help, registers,
      collect() {
        this.set(replica()?.[name] ?? 0);
      },
    });
  }
  for (const [name, help, valueOf] of ofMembers) {
    new Gauge({
      name: `novacron_site_${name}`, help, registers, labelNames: ['site'],
      collect() {
        this.reset();
        for (const member of replica()?.look().members ?? []) {
          this.set({ site: member.name }, valueOf(member));
        }
      },
    });
  }
}
