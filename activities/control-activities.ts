/**
 * Activities of the control worker: ledger reads and proposals, nothing that touches a host. A
 * refusal counts as success where the requested state already holds.
 */
import { expectingVm } from '../contracts/api/expected-vm.ts';
import { CodedError, failureReport } from '../contracts/failures.ts';
import { epochAmongSites, firstEpochOf, siteEpochOf } from '../contracts/epoch.ts';
import { moveWorkflowId, parseSiteVm, siteVm } from '../contracts/identity.ts';
import type { HostName, MigrationId, VmName } from '../contracts/identity.ts';
import type { ControlActivities, SinceStart, StepInput } from '../contracts/migration.ts';
import { offlineFeature } from '../contracts/migration/offline.ts';
import { rethrowOutdatedLedger } from '../contracts/outdated-ledger.ts';
import type {
  HostView, Ledger, MigrationEnd, SiteTenure, VmEntry,
} from '../contracts/ownership.ts';
import type { RunActivities } from '../contracts/run-end.ts';
import type { LifecycleControlActivities } from '../contracts/vm-lifecycle.ts';
import type { ReprotectionActivities } from '../contracts/sites/reprotection.ts';
import type { SiteFailbackActivities } from '../contracts/sites/failback.ts';
import type { OwnSite } from '../contracts/sites/ownership.ts';
import type { OpenMigration, VmLocation } from '../contracts/migration/vm-location.ts';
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
import { planNewVm } from './new-vm.ts';
import { placementSteps, solvingEvacuations, solvingFailovers } from './placement-activities.ts';
import type { PlacementTools } from './placement-activities.ts';
import { domainSteps } from './libvirt-activities.ts';
import { protectionSteps, requireReplication } from './replication-activities.ts';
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

const hasStarted = (entry: VmEntry): boolean =>
  entry.phase === 'unsettled' && entry.lastStarted === entry.epoch;

/** The entry's open migration; the source is who owned it before a Commit. */
export function openMigrationOf(entry: VmEntry, driven: boolean): OpenMigration | null {
  if (!isOpen(entry) || entry.migration === null || entry.owner === null) return null;
  const committed = entry.phase === 'unsettled';
  const source = committed ? entry.previous : entry.owner;
  const target = committed ? entry.owner : entry.target;
  if (source === null || target === null) return null;
  return {
    migration: entry.migration,
    vm: entry.vm,
    source,
    target,
    epoch: entry.epoch,
    started: hasStarted(entry),
    driven,
    ...(entry.far === undefined ? {} : { far: entry.far }),
  };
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

/** Aborts before Commit, reverts between Commit and Started, and returns the resulting end. */
async function endMigration(
  steps: LedgerSteps,
  ledger: Ledger,
  step: StepInput & { readonly reason: string },
): Promise<'committed' | 'aborted' | 'reverted' | 'none'> {
  const { vm, migration, reason } = step;
  const ended = await ledger.migrationEnd(migration);
  if (ended !== null && ended !== 'committed') return ended;
  const entry = await ledger.readVm(vm);
  if (entry?.migration !== migration || !isOpen(entry)) return ended ?? 'none';
  if (hasStarted(entry)) return 'committed';
  const kind = entry.phase === 'preparing' ? 'abort' : 'revert';
  const verdict = await steps.decideOne({ kind, vm, migration, epoch: entry.epoch, reason });
  if (verdict.accepted && verdict.entry?.isRecalled === true) {
    throw new CodedError('ownership/unreachable', 'the group of sites decides whose the VM is');
  }
  if (verdict.accepted) return kind === 'abort' ? 'aborted' : 'reverted';
  if (verdict.code === 'ownership/role') throw refusalError(verdict);
  // Somebody else's event came first: the activity is called again and reads the new state.
  throw new CodedError('ownership/unreachable', `${kind} came too late: ${verdict.reason}`);
}

/** The ledger's state of one migration id of this VM. */
async function ownState(
  ledger: Ledger,
  entry: VmEntry,
  migration: MigrationId,
): Promise<VmLocation['own']> {
  if (entry.migration === migration && entry.phase === 'preparing') return 'preparing';
  if (entry.migration === migration && entry.phase === 'unsettled') return 'unsettled';
  return (await ledger.migrationEnd(migration)) ?? 'none';
}

/** What happened to the VM after the start on the target; null if it simply kept running. */
function sinceStart(
  entry: VmEntry, { migration, epoch }: StepInput, end: MigrationEnd | null,
): SinceStart | null {
  if (end === 'reverted') return failureReport('migration/taken-back', entry.cause);
  const isRestarted = entry.migration === migration && !isOpen(entry) && entry.epoch > epoch + 1;
  return end === 'committed' && isRestarted ? failureReport('vm/memory-lost', entry.cause) : null;
}

/** The host to which a failover during the migration gave the VM, if any. */
async function failoverIn(
  ledger: Ledger, { vm, migration, source, target }: StepInput,
): Promise<{ readonly failedOverTo?: HostName }> {
  const [entry, end] = await Promise.all([ledger.readVm(vm), ledger.migrationEnd(migration)]);
  if (entry?.migration !== migration || entry.phase !== 'owned' || entry.owner === null) return {};
  const byMove = end === 'committed' ? target : source;
  return entry.owner === byMove ? {} : { failedOverTo: entry.owner };
}

/** Verifies a migration to another site, whose target confirms that the VM is complete. */
function verifyDeparture(
  entry: VmEntry, end: MigrationEnd | null,
): Awaited<ReturnType<ControlActivities['verifyMigration']>> {
  const { vm, quiesced, cause } = entry;
  if (end === null) {
    throw new CodedError('ownership/unreachable', `this site has not learnt yet who has ${vm}`);
  }
  if (end !== 'committed' || quiesced === null) throw new CodedError('ownership/refused', cause);
  const epochAfter = firstEpochOf(siteEpochOf(epochAmongSites(entry)) + 1);
  return { digest: quiesced.digest, epochAfter, settled: false };
}

/** Records equal and the start recorded; an entry that is settled already was checked before. */
async function verifyMigration(
  steps: LedgerSteps,
  ledger: Ledger,
  step: StepInput,
): ReturnType<ControlActivities['verifyMigration']> {
  const { vm, migration, target } = step;
  let entry = await steps.entry(vm);
  if (step.far !== undefined) return verifyDeparture(entry, await ledger.migrationEnd(migration));
  // Every caller has seen the start, so the target has declined it since. It does not come again.
  if (entry.migration === migration && entry.phase === 'unsettled' && !hasStarted(entry)) {
    await endMigration(steps, ledger, { ...step, reason: `${target} declined its start` });
    entry = await steps.entry(vm);
  }
  const { quiesced, ready } = entry;
  if (!isOpen(entry) || entry.migration !== migration) {
    const [end, given] = await Promise.all([
      ledger.migrationEnd(migration), failoverIn(ledger, step),
    ]);
    const since = sinceStart(entry, step, end);
    const isKnown = since?.code === 'migration/taken-back' || given.failedOverTo !== undefined;
    if (!isKnown && (entry.owner !== target || end !== 'committed')) {
      throw new CodedError('ownership/refused', `${migration} did not end in a commit`);
    }
    return {
      digest: ready?.digest ?? '', epochAfter: entry.epoch, settled: true, ...given,
      ...(since === null ? {} : { since }),
    };
  }
  if (!hasStarted(entry)) {
    throw new CodedError('ownership/unreachable', 'the target has not recorded its start yet');
  }
  if (quiesced === null || ready === null || quiesced.digest !== ready.digest) {
    throw new CodedError('migration/digest', `${migration}: the two records differ`);
  }
  return { digest: quiesced.digest, epochAfter: entry.epoch, settled: false };
}

/** Marks the migration of a stopped VM. Throws host/outdated if a runner cannot take part. */
function offlineMark(
  entry: VmEntry, { migration, target }: Pick<StepInput, 'migration' | 'target'>,
  hosts: readonly HostView[],
): Pick<VmLocation, 'offline'> {
  if (entry.migration === migration) return entry.offline === true ? { offline: true } : {};
  if (entry.desired !== 'stopped') return {};
  const outdated = hosts.find(({ facts }) => entry.owner !== target
    && [entry.owner, target].includes(facts.name as HostName)
    && !facts.features.includes(offlineFeature));
  if (outdated === undefined) return { offline: true };
  throw new CodedError('host/outdated', `${outdated.facts.name} cannot migrate stopped VMs`);
}

/** The migration workflow takes this failure as its cue to use the steps of a cloud move. */
function refuseCloudMove(entry: VmEntry): VmEntry {
  if (entry.cloudMove === undefined) return entry;
  throw new CodedError('vm/in-cloud', `${entry.cloudMove.migration} is open`);
}

type Dependencies = Pick<ControlDependencies, 'ledger' | 'isWorkflowRunning'>;

/** Migration activities. */
export function migrationSteps({ ledger, isWorkflowRunning }: Dependencies): ControlActivities {
  const steps = new LedgerSteps(ledger);
  const open = async (entry: VmEntry): Promise<OpenMigration | null> =>
    isOpen(entry) && entry.migration !== null
      ? openMigrationOf(entry, await isWorkflowRunning(moveWorkflowId(entry.migration)))
      : null;
  const prepared = async (step: StepInput): Promise<VmEntry | null> => {
    const entry = await ledger.readVm(step.vm);
    return entry?.migration === step.migration && isOpen(entry) ? entry : null;
  };
  return {
    locateVm: async ({ vm, target, migration, far, mayBeOffline }) => {
      const hosts = await ledger.listHosts();
      const view = far === undefined ? hosts.find(({ facts }) => facts.name === target) : undefined;
      if (far === undefined && view === undefined) throw new CodedError('host/unknown', target);
      const entry = refuseCloudMove(await steps.entry(vm));
      if (entry.migration !== migration) requireReplication(entry, view);
      const own = await ownState(ledger, entry, migration);
      const committed = own === 'unsettled' || own === 'committed';
      return {
        source: (committed ? entry.previous : null) ?? steps.owner(entry),
        // One that has left the site keeps here the epoch that it had.
        epoch: committed && entry.owner !== null ? entry.epoch - 1 : entry.epoch,
        desired: entry.desired,
        ...(mayBeOffline && far === undefined
          ? offlineMark(entry, { migration, target }, hosts) : {}),
        own,
        other: entry.migration === migration ? null : await open(entry),
      };
    },
    readOpenMigration: async ({ vm }) => {
      const entry = await ledger.readVm(vm);
      return entry === null ? null : open(entry);
    },
    listOpenMigrations: async () => {
      const all = await Promise.all((await ledger.listVms({ keys: ['open'] })).map(open));
      return all.filter((migration) => migration !== null);
    },
    reserve: async ({ vm, migration, target, epoch, policy, far, offline }) => {
      await steps.accepted(vm, {
        kind: 'prepare', vm, migration, epoch, target,
        postCopyAllowed: policy.postCopy !== 'never',
        commitDelegated: true, ...(far === undefined ? {} : { far }),
        ...(offline === undefined ? {} : { offline }),
      }).catch(rethrowOutdatedLedger('this kind of migration'));
    },
    abortMigration: async (step) => ({
      end: await endMigration(steps, ledger, step), ...await failoverIn(ledger, step),
    }),
    verifyMigration: (step) => verifyMigration(steps, ledger, step),
    settleMigration: async (step) => {
      const entry = await prepared(step);
      if (entry === null) {
        // Ended already: by the target after its limit, by an earlier attempt, by a new start.
        const [now, end] = await Promise.all([
          steps.entry(step.vm), ledger.migrationEnd(step.migration),
        ]);
        const since = sinceStart(now, step, end);
        return since === null ? {} : { since, ...await failoverIn(ledger, step) };
      }
      // verifyTarget, which comes before this step, answers only once no page is missing.
      const verdict = await steps.decideOne({
        kind: 'settle', vm: step.vm, migration: step.migration, epoch: entry.epoch,
        missingPageCount: 0,
      });
      if (!verdict.accepted) throw refusalError(verdict);
      return {};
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

