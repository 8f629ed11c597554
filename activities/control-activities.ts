/**
 * Activities of the control worker: ledger reads and proposals, nothing that touches a host. A
 * refusal counts as success where the requested state already holds.
 */
import { expectingVm } from '../contracts/api/expected-vm.ts';
import { CodedError } from '../contracts/failures.ts';
import { epochAmongSites, siteEpochOf } from '../contracts/epoch.ts';
import { parseSiteVm, siteVm } from '../contracts/identity.ts';
import type { VmName } from '../contracts/identity.ts';
import type { ControlActivities } from '../contracts/migration.ts';
import type { SiteTenure, VmEntry } from '../contracts/ownership.ts';
import type { RunActivities } from '../contracts/run-end.ts';
import type { LifecycleControlActivities } from '../contracts/vm-lifecycle.ts';
import type { ReprotectionActivities } from '../contracts/sites/reprotection.ts';
import type { SiteFailbackActivities } from '../contracts/sites/failback.ts';
import type { OwnSite } from '../contracts/sites/ownership.ts';
import type { EdgeActivities } from '../contracts/edge/activities.ts';
import type { EvacuationActivities } from '../contracts/evacuation.ts';
import type { HostFailoverActivities } from '../contracts/host-failover.ts';
import { cloudControlSteps } from './cloud-control-activities.ts';
import { codedActivities, expectedVmOfStep } from './coded-activity.ts';
import { edgeSteps, withEdgeMark } from './edge-activities.ts';
import { evacuationSteps } from './evacuation-activities.ts';
import { failoverSteps, hostFailoverSteps } from './failover-activities.ts';
import type { FailoverActivities, FailoverParties } from './failover-activities.ts';
import type { EvacuationDependencies } from './evacuation-activities.ts';
import { isOpen, LedgerSteps, refusalError } from './ledger-steps.ts';
import { migrationSteps } from './migration-activities.ts';
import { planNewVm } from './new-vm.ts';
import { placementSteps, solvingEvacuations, solvingFailovers } from './placement-activities.ts';
import type { PlacementTools } from './placement-activities.ts';
import { domainSteps } from './libvirt-activities.ts';
import { protectionSteps } from './replication-activities.ts';
import { reprotectionSteps } from './reprotection-activities.ts';
import { editSteps } from './edit-activities.ts';
import { restoreSteps } from './restore-activities.ts';
import { siteFailbackSteps } from './site-failback-activities.ts';
import { SiteSteps } from './site-steps.ts';

/** Dependencies of the control activities. */
export interface ControlDependencies extends EvacuationDependencies {
  /** Null where this site is in no group of sites. */
  readonly site: OwnSite | null;
  /** True while a workflow of that id runs: it will end its migration itself. */
  readonly isWorkflowRunning: (workflowId: string) => Promise<boolean>;
  readonly runs: RunActivities;
  readonly placement: PlacementTools;
  /** Is awaited before a workflow sets a VM's desired state. */
  readonly noteDesire?: (entry: VmEntry, desired: VmEntry['desired']) => Promise<void>;
}

/** Lifecycle activities: Create, Desire, Delete. */
export function lifecycleSteps(
  { ledger, sites }: FailoverParties, model?: PlacementTools['model'],
  noteDesire?: ControlDependencies['noteDesire'],
): Omit<LifecycleControlActivities, keyof FailoverActivities> {
  const steps = new LedgerSteps(ledger);
  return {
    planNewVm: (input) => planNewVm(ledger, input, model),
    createEntry: async ({ spec, host, recovery }) => {
      const vm = spec.name as VmName;
      const known = recovery === undefined ? null : await ledger.readVm(vm);
      if (known?.owner === null) throw new CodedError('vm/exists', `${vm} is at another site`);
      const create = { kind: 'create', vm, host, spec } as const;
      if (recovery === undefined) {
        return withEdgeMark(ledger, steps.location(await steps.accepted(vm, create)));
      }
      await sites.requireHonest(recovery);
      const site = known?.site ?? await sites.make(vm, recovery);
      const createAs = (tenure: SiteTenure): Promise<VmEntry> =>
        steps.accepted(vm, { ...create, site: tenure });
      return steps.location(await createAs(site).catch(async (error: unknown) => {
        if (!(error instanceof CodedError && error.code === 'ownership/refused')) throw error;
        // The group may not have heard that the last VM of that name was deleted.
        return createAs(await sites.takeOver(site));
      }));
    },
    locate: async ({ vm }) => withEdgeMark(ledger, steps.location(await steps.entry(vm))),
    desire: async ({ vm, desired }) => {
      const entry = await steps.entry(vm);
      if (isOpen(entry)) throw new CodedError('migration/open', `${entry.migration}`);
      await noteDesire?.(entry, desired);
      return steps.location(
        await steps.accepted(vm, { kind: 'desire', vm, epoch: entry.epoch, desired }),
      );
    },
    deleteEntry: async ({ vm, epoch }) => {
      const known = await ledger.readVm(vm);
      const siteEpoch = siteEpochOf(epochAmongSites({ epoch, site: known?.site }));
      if (known?.site !== undefined && siteEpoch > siteEpochOf(epoch)) {
        // It came under them while it ran, and its epoch does not tell: nobody may begin it again.
        await sites.unprotect(known.site);
      }
      // Of a VM that an earlier attempt has deleted here only the epoch tells that sites know it.
      const of = siteEpoch === 0 ? null : known?.site?.vm ?? siteVm(sites.name, vm);
      const isMadeHere = of !== null && parseSiteVm(of)?.maker === sites.name;
      if (of !== null && !isMadeHere) {
        // Its maker may recreate it at once: by then no host may run it here.
        if (known?.owner !== null) await steps.accepted(vm, { kind: 'cede', vm, epoch });
        await sites.delete({ vm: of, epoch: siteEpoch });
      }
      const verdict = await steps.proposeOne({ kind: 'delete', vm, epoch });
      if (!verdict.accepted && verdict.code !== 'vm/unknown') throw refusalError(verdict);
      if (isMadeHere) await sites.delete({ vm: of, epoch: siteEpoch });
    },
  };
}

/** All activities of the control worker. */
export function createControlActivities(
  given: ControlDependencies,
): ControlActivities & LifecycleControlActivities & EdgeActivities & EvacuationActivities
  & HostFailoverActivities & SiteFailbackActivities & ReprotectionActivities & RunActivities {
  const dependencies = { ...given, ledger: expectingVm(given.ledger, expectedVmOfStep) };
  const parties = { ledger: dependencies.ledger, sites: new SiteSteps(dependencies.site) };
  const { placement } = dependencies;
  return codedActivities({
    ...migrationSteps(dependencies),
    ...lifecycleSteps(parties, placement.model, given.noteDesire),
    ...edgeSteps(dependencies.ledger),
    ...failoverSteps(parties),
    ...solvingFailovers(hostFailoverSteps(parties), placement),
    ...siteFailbackSteps(parties),
    ...reprotectionSteps(parties),
    ...protectionSteps(dependencies.ledger),
    ...domainSteps(dependencies.ledger),
    ...restoreSteps(dependencies.ledger),
    ...editSteps(dependencies.ledger),
    ...cloudControlSteps(dependencies),
    ...solvingEvacuations(evacuationSteps(dependencies), placement),
    ...placementSteps(dependencies, placement, parties.sites),
    ...dependencies.runs,
  });
}

