/** The control worker's steps of a migration: its reads of the ledger, and its proposals. */
import { epochAmongSites, firstEpochOf, siteEpochOf } from '../contracts/epoch.ts';
import { CodedError, failureReport } from '../contracts/failures.ts';
import type { FailureReport } from '../contracts/failures.ts';
import { moveWorkflowId } from '../contracts/identity.ts';
import type { HostName, MigrationId } from '../contracts/identity.ts';
import type {
  ControlActivities, Reassignment, SinceStart, StepInput,
} from '../contracts/migration.ts';
import { offlineFeature } from '../contracts/migration/offline.ts';
import type { OpenMigration, VmLocation } from '../contracts/migration/vm-location.ts';
import { rethrowOutdatedLedger } from '../contracts/outdated-ledger.ts';
import type { HostView, Ledger, MigrationEnd, VmEntry } from '../contracts/ownership.ts';
import { isAtOtherSite, isOpen, LedgerSteps, refusalError } from './ledger-steps.ts';
import { requireReplication } from './replication-activities.ts';

const hasStarted = (entry: VmEntry): boolean =>
  entry.phase === 'unsettled' && entry.lastStarted === entry.epoch;

/** The entry's open migration; the source is who owned it before a Commit. */
function openMigrationOf(entry: VmEntry, driven: boolean): OpenMigration | null {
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
  if (entry?.migration !== migration || !isOpen(entry)) {
    // It may have ended between the two reads.
    return ended ?? await ledger.migrationEnd(migration) ?? 'none';
  }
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

/** Reports that another site has the VM, unless this migration took it there. */
function lossToOtherSite(
  entry: VmEntry, { far }: StepInput, end: MigrationEnd | null,
): FailureReport | null {
  const isDelivered = far !== undefined && end === 'committed';
  return isAtOtherSite(entry) && !isDelivered
    ? failureReport('vm/at-other-site', entry.cause) : null;
}

/** What happened to the VM after the start on the target; null if it simply kept running. */
function sinceStart(entry: VmEntry, step: StepInput, end: MigrationEnd | null): SinceStart | null {
  const { migration, epoch } = step;
  const loss = entry.migration === migration ? lossToOtherSite(entry, step, end) : null;
  if (loss !== null) return loss;
  if (end === 'reverted') return failureReport('migration/taken-back', entry.cause);
  const isRestarted = entry.migration === migration && !isOpen(entry) && entry.epoch > epoch + 1;
  return end === 'committed' && isRestarted ? failureReport('vm/memory-lost', entry.cause) : null;
}

/**
 * Who got the VM by a failover during the migration, if anybody. Read `end` after `entry`: once the
 * entry is closed or has no owner, the migration's end is final.
 */
function reassignmentOf(entry: VmEntry, step: StepInput, end: MigrationEnd | null): Reassignment {
  const { migration, source, target } = step;
  const leftSite = lossToOtherSite(entry, step, end);
  if (leftSite !== null) return { leftSite };
  if (entry.migration !== migration || entry.phase !== 'owned' || entry.owner === null) return {};
  const byMove = end === 'committed' ? target : source;
  return entry.owner === byMove ? {} : { failedOverTo: entry.owner };
}

async function abortMigration(
  steps: LedgerSteps,
  ledger: Ledger,
  step: StepInput & { readonly reason: string },
): ReturnType<ControlActivities['abortMigration']> {
  const end = await endMigration(steps, ledger, step);
  const entry = await ledger.readVm(step.vm);
  if (entry === null) return { end };
  return { end, ...reassignmentOf(entry, step, await ledger.migrationEnd(step.migration)) };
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
    const end = await ledger.migrationEnd(migration);
    const given = reassignmentOf(entry, step, end);
    const since = sinceStart(entry, step, end);
    const isKnown = since?.code === 'migration/taken-back' || since?.code === 'vm/at-other-site'
      || given.failedOverTo !== undefined;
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

interface Dependencies {
  readonly ledger: Ledger;
  readonly isWorkflowRunning: (workflowId: string) => Promise<boolean>;
}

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
      if (!committed && isAtOtherSite(entry)) throw new CodedError('vm/at-other-site', entry.cause);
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
    abortMigration: (step) => abortMigration(steps, ledger, step),
    verifyMigration: (step) => verifyMigration(steps, ledger, step),
    settleMigration: async (step) => {
      const entry = await prepared(step);
      if (entry !== null) {
        // verifyTarget, which comes before this step, answers only once no page is missing.
        const verdict = await steps.decideOne({
          kind: 'settle', vm: step.vm, migration: step.migration, epoch: entry.epoch,
          missingPageCount: 0,
        });
        if (verdict.accepted) return {};
        if (await prepared(step) !== null) throw refusalError(verdict);
      }
      // Ended already: by the target after its limit, by an earlier attempt, by a new start.
      const now = await steps.entry(step.vm);
      const end = await ledger.migrationEnd(step.migration);
      const since = sinceStart(now, step, end);
      return since === null ? {} : { since, ...reassignmentOf(now, step, end) };
    },
  };
}
