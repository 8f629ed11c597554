/**
 * Moves a running VM to another host. Decides the order of the steps and what is undone; the ledger
 * decides who owns the VM, the session in the source's runner when to switch over.
 *
 * The point of no return is the ledger's Commit, inside `copyMemoryAndSwitchOver`. When that step
 * ends in anything but `handed-over`, the ledger is asked to abort: either it does, and everything
 * is undone, or the Commit was first, and the move goes forward. Where a hand-over was torn, the
 * move begins again under another id of the ledger, in a new run.
 */
import {
  ApplicationFailure, CancellationScope, patched, setWorkflowOptions,
} from '@temporalio/workflow';
import { failureFields } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import type {
  MigrateVmInput, MigrationOutcome, MigrationPolicy, StepInput,
} from '../../contracts/migration.ts';
import type { VmLocation } from '../../contracts/migration/vm-location.ts';
import { Compensations } from '../compensation.ts';
import { failureOf } from '../failure-of.ts';
import { endOpenMigration } from './finish-migration.ts';
import { afterLostSessions, carryOn, takeUp } from './lost-sessions.ts';
import type { Again } from './lost-sessions.ts';
import { decide, goBack, goForward } from './migration-end.ts';
import { MigrationRun } from './migration-run.ts';
import { patches } from '../patches.ts';
import { unknownStats, wayAfter, wayOfEarlierRun } from '../policy/outcome.ts';
import type { Way } from '../policy/outcome.ts';
import {
  begunSteps, controlSteps, copySteps, hostSteps, targetQueueHost,
} from '../step-options.ts';
import type { HostSteps } from '../step-options.ts';

/** Workflow `migrateVm`, id `migrate/<vm>/<request>`; see contracts/migration.ts. */
export async function migrateVm(input: MigrateVmInput): Promise<MigrationOutcome> {
  const run = new MigrationRun(input);
  const undo = new Compensations();
  run.listen();
  return CancellationScope.nonCancellable(async () => {
    const reached = await toHandOver(run, undo).catch(
      (error: unknown): Way => ({ kind: 'back', failure: failureOf(error) }),
    );
    const way = reached.kind === 'again' ? await carryOn(run) : reached;
    const outcome = run.end(way.kind === 'forward'
      ? await goForward(run, undo, way.figures) : await asDecided(run, undo, way.failure));
    await run.settled();
    return outcome;
  });
}
setWorkflowOptions({ versioningBehavior: 'PINNED' }, migrateVm);

/** The end of a move that did not hand over, as far as its session knew. */
async function asDecided(
  run: MigrationRun, undo: Compensations, failure: FailureReport,
): Promise<MigrationOutcome> {
  const { isCommitted, failedOverTo } = await decide(run, undo, failure);
  return isCommitted
    ? goForward(run, undo, unknownStats) : goBack(run, undo, failure, failedOverTo);
}

/** The steps that can be undone, up to the hand-over. */
async function toHandOver(run: MigrationRun, undo: Compensations): Promise<Way | Again> {
  run.enter('preflight', 'the ledger');
  const { step, own } = await run.interruptible(() => locate(run));
  const { carried } = run.input;
  const seat = targetQueueHost(step);
  // Before anything is reserved a silent host is refused soon, later it is waited for.
  const early = carried === undefined ? hostSteps : begunSteps;
  const undoing = (host: HostName): HostSteps =>
    (run.isForNext ? begunSteps : hostSteps)(host);
  const discard = (): Promise<void> =>
    undoing(seat).discardTarget({ ...step, isForNext: run.isForNext });
  const abort = (): Promise<void> => undoing(step.source).abortSource(step);
  // Whether it has started is told by the attempt to abort it.
  if (own === 'unsettled' && patched(patches.asksUnsettled)) run.mayBeReserved = true;
  const earlier = carried === undefined ? wayOfEarlierRun(own)
    : await takeUp(run, own, () => {
      undo.push('discardTarget', discard);
      undo.push('abortSource', abort);
    });
  if (earlier !== null) return earlier;
  const isPrepared = carried !== undefined && own === 'preparing';
  const policy = (): MigrationPolicy => ({
    ...run.status.policy, deadlineMs: run.remainingMs,
    // Between sites a VM is whole before the other one may have it.
    ...(step.far === undefined ? {} : { postCopy: 'never' }),
  });

  run.waitFor(`host ${step.source}`);
  const running = await run.interruptible(() => early(step.source).inspectVm(step));
  run.found(running);
  if (!isPrepared) {
    run.waitFor(`host ${step.target}`);
    await run.interruptible(() => early(seat).checkTarget({ ...step, running }));

    run.enter('reserve', 'the ledger');
    run.mayBeReserved = true;
    await run.interruptible(() => controlSteps.reserve({ ...step, policy: policy() }));
    if (carried === undefined) undo.push('discardTarget', discard);
  }
  run.enter('prepare-target', `host ${step.target}`);
  const attempt = async (isFirst: boolean): Promise<Way> => {
    const prepared = { ...step, running, policy: policy() };
    const endpoint = await run.interruptible(() => begunSteps(seat).prepareTarget(prepared));
    run.status.engine = endpoint.streamReason === undefined ? 'direct' : 'stream';
    if (isFirst && carried === undefined) undo.push('abortSource', abort);
    const copy = copySteps(step.source, run.remainingMs);
    if (running.disks.some(({ shared }) => shared === undefined)) {
      run.enter('copy-disk', `the disks of ${step.vm}`);
      await run.copying(() => copy.copyDisk({ ...step, endpoint, policy: policy() }));
    }
    run.enter('copy-memory', `the memory of ${step.vm}`);
    return wayAfter(await run.copying(
      () => copy.copyMemoryAndSwitchOver({ ...step, endpoint, policy: policy() }),
    ));
  };
  return afterLostSessions(attempt, run);
}

/** Finds the source; a migration of the same VM that nobody drives any more is ended first. */
async function locate(
  run: MigrationRun,
): Promise<{ readonly step: StepInput; readonly own: VmLocation['own'] }> {
  const { migration, input: { vm, target, far } } = run;
  const beyond = far === undefined ? {} : { far };
  const find = (): Promise<VmLocation> =>
    controlSteps.locateVm({ vm, target, migration, ...beyond });
  let found = await find();
  if (found.other?.driven === false) {
    run.waitFor(`the end of ${found.other.migration}`);
    await endOpenMigration(found.other, `superseded by ${migration}`);
    found = await find();
  }
  const { source, epoch, own, other } = found;
  const step = { version: 1, migration, vm, source, target, epoch, ...beyond } as const;
  run.located(step);
  if (other !== null) throw refused('migration/open', other.migration);
  if (own === 'none' && source === target) throw refused('migration/same-host', target);
  return { step, own };
}

const refused = (code: 'migration/open' | 'migration/same-host', detail: string) =>
  ApplicationFailure.create(failureFields(code, detail));
