/**
 * Logs the detector's findings about other sites for operators, with what to do about them
 * (docs/testing/attacks.md).
 */
import type { Logger } from 'pino';
import type { SiteName } from '../../contracts/identity.ts';
import type { Offence } from '../group/defence/offences.ts';
import type { WatchReport } from '../group/defence/watched-member.ts';

/** A bad path or a busy machine has the same effect. */
const isHarmless = (offence: Offence): boolean => offence === 'slow' || offence === 'timing';

export function logWatch(
  report: WatchReport, { logger, sites }: {
    readonly logger: Logger; readonly sites: readonly SiteName[];
  },
): void {
  switch (report.kind) {
    case 'found': {
      const { finding: { member, offence, evidence } } = report;
      const found = { site: sites[member], offence, ...(evidence === null ? {} : { evidence }) };
      if (evidence !== null) {
        return logger.error(found, 'a site is proven to lie: the group is asked to take its vote');
      }
      return isHarmless(offence) ? logger.info(found, 'a site answers late')
        : logger.warn(found, 'a site does what honest ones do not');
    }
    case 'standing': {
      const { member, standing, score } = report;
      const now = { site: sites[member], standing, score: Number(score.toFixed(2)) };
      return standing === 'trusted' ? logger.info(now, 'a site is trusted again')
        : logger.warn(now, 'a site is trusted less: see `novacron site status`');
    }
    case 'convicted':
      return logger.error({ site: sites[report.member] }, 'the sites have seen proof that this one '
        + 'lies: ask its operators what runs there, and name others as recovery sites');
    case 'voters-changed': {
      const voters = report.era.voters.map((member) => sites[member]);
      return logger.warn({ voters }, 'other sites have the votes soon');
    }
    default:
  }
}
