/**
 * The steps of a migration up to its switchover. All can be rolled back. Each stores its result in
 * the run, and skips the work that an earlier run of the same request has done.
 */
import { deprecatePatch, patched } from '@temporalio/workflow';
import type { HostName } from '../../contracts/identity.ts';
import type { VmLocation } from '../../contracts/migration/vm-location.ts';
import { codedFailure, ReportedFailure } from '../failure-of.ts';
import { patches } from '../patches.ts';
import {
  begunSteps, controlSteps, copySteps, hostSteps, targetQueueHost,
} from '../step-options.ts';
import type { HostSteps } from '../step-options.ts';
import { attendCopy } from './attend-copy.ts';
import { endOpenMigration } from './finish-migration.ts';
import type { MigrationRun } from './migration-run.ts';
import { undoCopyOnFailure, undoPrepareOnFailure } from './undo.ts';

/** After an outage the migration may have ended without this run, which only the ledger knows. */
const confirmationAgeMsMax = 2_000;

/** Finds the source in the ledger. An orphaned migration of the same VM is finished first. */
export async function locate(run: MigrationRun): Promise<void> {
  if (run.isCopyRunning) return;
  const { migration, input: { vm, target, far, sameHost } } = run;
  const remote = far === undefined ? {} : { far };
  const find = (): Promise<VmLocation> => controlSteps.locateVm({
    vm, target, migration, ...remote, mayBeOffline: true,
    ...(sameHost === 'succeed' && { mayBeOnTarget: true }),
  });
  run.enter('preflight', 'the ledger');
  const step = async (): Promise<void> => {
    let found = await find();
    if (found.other?.driven === false) {
      run.waitFor(`the end of ${found.other.migration}`);
      await endOpenMigration(found.other, `superseded by ${migration}`);
      found = await find();
    }
    const { source, epoch, own, other, offline } = found;
    run.located({
      version: 1, migration, vm, source, target, epoch, ...remote, ...(offline && { offline }),
    }, own);
    if (other !== null) throw codedFailure('migration/open', other.migration);
    if (own === 'none' && source === target) throw codedFailure('migration/same-host', target);
    // Only an attempt to abort it shows whether the target has started.
    if (own === 'unsettled') {
      deprecatePatch(patches.asksUnsettled);
      run.mayBeReserved = true;
    }
  };
  // A continued run needs the result even after a cancel, to undo what earlier runs have left.
  await (run.input.carried !== undefined && !run.hasEventLimit ? step() : run.interruptible(step));
}

/** Inspects the VM on the source, and has the target check that it can run it. */
export async function preflight(run: MigrationRun): Promise<void> {
  if (run.isCopyRunning) return;
  const { step } = run;
  // A new request fails soon on a silent host; a continued one waits for it.
  const onHost = (host: HostName): HostSteps =>
    (run.input.carried === undefined ? hostSteps : begunSteps)(host);
  run.waitFor(`host ${step.source}`);
  const running = await run.interruptible(() => onHost(step.source).inspectVm(step));
  run.inspected(running);
  if (run.isReserved) return;
  run.waitFor(`host ${step.target}`);
  const checked = await run.interruptible(
    () => onHost(targetQueueHost(step)).checkTarget({ ...step, ...run.consent, running }));
  run.checked(checked?.warnings);
}

/** Opens the migration in the ledger, which excludes any other migration of the VM. */
export async function reserve(run: MigrationRun): Promise<void> {
  if (run.isReserved) return;
  run.enter('reserve', 'the ledger');
  run.mayBeReserved = true;
  await run.interruptible(() => controlSteps.reserve({ ...run.step, policy: run.stepPolicy }));
  run.isReserved = true;
  undoPrepareOnFailure(run);
}

/** Starts a paused VMM, the disks and the listeners on the target. */
export async function prepare(run: MigrationRun): Promise<void> {
  if (run.isCopyRunning) return;
  const { step, running } = run;
  run.copyCount += 1;
  run.enter('prepare-target', `host ${step.target}`);
  const endpoint = await run.interruptible(() =>
    begunSteps(targetQueueHost(step)).prepareTarget({ ...step, running, policy: run.stepPolicy }));
  run.prepared(endpoint);
  undoCopyOnFailure(run);
}

/** Copies the local disks; their mirrors stay on until the switchover. */
export async function copyDisks(run: MigrationRun): Promise<void> {
  const { step, copy: { endpoint, hasSyncedDisks } } = run;
  if (hasSyncedDisks || run.running.disks.every(({ shared }) => shared !== undefined)) return;
  run.enter('copy-disk', `the disks of ${step.vm}`);
  await attendCopy(run, () => copySteps(step.source, run.remainingMs)
    .copyDisk({ ...run.copyInput, endpoint }));
}

/**
 * Copies memory and switches over. This is one activity so that the blackout contains no round trip
 * to Temporal.
 */
export async function switchOver(run: MigrationRun): Promise<void> {
  const { step, copy } = run;
  copy.hasSyncedDisks = true;
  run.enter('copy-memory', `the memory of ${step.vm}`);
  const session = await attendCopy(run, () => copySteps(step.source, run.remainingMs)
    .copyMemoryAndSwitchOver({ ...run.copyInput, endpoint: copy.endpoint }));
  if (session.kind === 'cancelled') throw codedFailure('migration/cancelled', session.by);
  if (session.kind === 'failed') throw new ReportedFailure(session.failure);
  run.stats = session.figures;
  const isFresh = Math.abs(Date.now() - (session.confirmedAtMs ?? 0)) < confirmationAgeMsMax;
  if (isFresh && patched(patches.takesSourceRead)) run.confirmedDigest = session.record.digest;
}
