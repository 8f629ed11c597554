/**
 * Activities that set a VM's recovery sites. The order of steps keeps one authority over the VM
 * (docs/models/VmShared.tla): the ledger first when adding protection, the site group first when
 * removing it.
 */
import { siteEpochOf } from '../contracts/epoch.ts';
import type { SiteName } from '../contracts/identity.ts';
import type { SiteTenure, VmEntry } from '../contracts/ownership.ts';
import type { RecoveryRow, ReprotectionActivities } from '../contracts/sites/reprotection.ts';
import type { SiteEntry } from '../contracts/sites/ownership.ts';
import type { FailoverParties } from './failover-activities.ts';
import { LedgerSteps } from './ledger-steps.ts';

const rowsOf = ({ recovery, standby = [] }: SiteEntry): readonly RecoveryRow[] =>
  recovery.map((site) =>
    ({ site, standby: standby.find((one) => one.site === site)?.is ?? null }));

const isSame = (one: readonly SiteName[], other: readonly SiteName[]): boolean =>
  one.length === other.length && one.every((site) => other.includes(site));

export function reprotectionSteps({ ledger, sites }: FailoverParties): ReprotectionActivities {
  const steps = new LedgerSteps(ledger);

  const share = (
    { vm, epoch }: VmEntry, site: SiteTenure | null, naming: number,
  ): Promise<VmEntry> => steps.accepted(vm, { kind: 'share', vm, epoch, site, naming });

  /** Sets the recovery sites; the ledger permits this change and no concurrent one. */
  async function name(entry: VmEntry, recovery: readonly SiteName[]): Promise<SiteEntry> {
    const { vm, epoch, knownAs } = entry;
    const site = entry.site ?? await sites.enrol(vm, { knownAs, had: siteEpochOf(epoch) });
    const naming = await sites.namingOf(site.vm);
    await share(entry, site, naming + 1);
    return sites.protect(site, recovery, naming);
  }

  /** Removes the protection. Once the group confirms, the VM's hosts need no site lease. */
  async function takeOut(entry: VmEntry, site: SiteTenure): Promise<void> {
    const naming = await sites.unprotect(site);
    await share(entry, null, naming);
  }

  return {
    protectVm: async ({ vm, recovery: wish }) => {
      const entry = await steps.entry(vm);
      steps.owner(entry);
      const known = entry.site === undefined ? null : await sites.read(entry.site.vm);
      const recovery = wish ?? await sites.chooseRecovery(known);
      if (known !== null && isSame(known.recovery, recovery) && recovery.length > 0) {
        return rowsOf(known);
      }
      if (recovery.length === 0) {
        if (entry.site !== undefined) await takeOut(entry, entry.site);
        return [];
      }
      await sites.requireHonest(recovery);
      return rowsOf(await name(entry, recovery));
    },
  };
}
