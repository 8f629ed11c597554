/** Activities that return VMs to the site that created them. */
import { CodedError } from '../contracts/failures.ts';
import { parseSiteVm } from '../contracts/identity.ts';
import type { VmEntry } from '../contracts/ownership.ts';
import type { SiteFailbackActivities } from '../contracts/sites/failback.ts';
import type { FailoverParties } from './failover-activities.ts';
import { LedgerSteps } from './ledger-steps.ts';

export function siteFailbackSteps({ ledger, sites }: FailoverParties): SiteFailbackActivities {
  const steps = new LedgerSteps(ledger);
  /** True if the VM is here, or an earlier run released it without offering it. */
  const isOurs = async ({ owner, site }: VmEntry): Promise<boolean> => {
    if (owner !== null || site === undefined) return owner !== null;
    const now = await sites.read(site.vm);
    return now?.phase === 'owned' && now.owner === sites.name && now.offeredTo === undefined;
  };
  return {
    surveyReturn: async ({ site }) => {
      const theirs = (await ledger.listVms({ keys: ['site'] })).filter((entry) =>
        entry.site !== undefined && parseSiteVm(entry.site.vm)?.maker === site);
      const isHad = await Promise.all(theirs.map(isOurs));
      return theirs.filter((_, index) => isHad[index])
        .map(({ vm, epoch, owner }) => ({ vm, epoch, host: owner }));
    },
    offerVm: async ({ vm, epoch, to }) => {
      const { site, owner } = await steps.entry(vm);
      if (site === undefined) throw new CodedError('vm/unknown', `no other site knows ${vm}`);
      if (owner !== null) await steps.accepted(vm, { kind: 'cede', vm, epoch });
      await sites.offer(site, to);
    },
  };
}
