/**
 * Migrates a VM to another host. This file has the order of the steps (offline.ts for a stopped
 * VM); the ledger decides who owns the VM, and the source's session decides when to switch over.
 *
 * The point of no return is the ledger's Commit, inside `switchOver`. After any failure up to there
 * the ledger is asked to abort: either it does and everything is rolled back, or the Commit came
 * first and the migration completes.
 */
import { CancellationScope, patched, setWorkflowOptions } from '@temporalio/workflow';
import { isCloudName } from '../../contracts/cloud/places.ts';
import type { MigrateVmInput, MigrationOutcome } from '../../contracts/migration.ts';
import { anyHost } from '../../contracts/placement/advice.ts';
import { migrationRunEnd } from '../../contracts/run-end.ts';
import { parseMigrateVmInput } from '../../contracts/workflow-input.ts';
import { migrateWithCloud } from '../cloud/cloud-move.ts';
import { codedFailure, failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { migrateToBest } from '../placement/choose-target.ts';
import { runPublic } from '../public-workflow.ts';
import { listenForCommands } from './commands.ts';
import { failedOnTarget, release, settle, verify } from './completion.ts';
import { MigrationRun } from './migration-run.ts';
import { completeOffline, transferOffline } from './offline.ts';
import { needsRelay, relayMigration } from './relay-migration.ts';
import { resumeEarlierRun, retryLostSessions } from './resume.ts';
import { abortInLedger, rollBack } from './rollback.ts';
import { copyDisks, locate, preflight, prepare, reserve, switchOver } from './transfer.ts';

/** Workflow `migrateVm`; see contracts/migration.ts. It accepts any workflow id. */
export function migrateVm(raw: unknown): Promise<MigrationOutcome> {
  return runPublic(raw, {
    parse: (given, context) => {
      const input = parseMigrateVmInput(given, context);
      if (input.target !== anyHost || patched(patches.choosesTarget)) return input;
      throw codedFailure('input/invalid', 'target: missing');
    },
    run: (input) => (needsRelay(input) ? relayMigration(input) : runMigration(input)),
    endOf: migrationRunEnd,
  });
}
setWorkflowOptions({ versioningBehavior: 'PINNED' }, migrateVm);

/** Cancellation arrives as a command, so that it cannot interrupt a step at an unsafe point. */
function runMigration(input: MigrateVmInput): Promise<MigrationOutcome> {
  const run = new MigrationRun(input);
  listenForCommands(run);
  return CancellationScope.nonCancellable(async () =>
    run.end(await (input.target === anyHost ? migrateToBest(run, migrate) : migrate(run))));
}

async function migrate(run: MigrationRun): Promise<MigrationOutcome> {
  if (isCloudName(run.input.target)) return migrateWithCloud(run);
  try {
    await locate(run);
    await resumeEarlierRun(run);
    if (!run.isCommitted && run.step.offline) {
      await transferOffline(run);
    } else if (!run.isCommitted) {
      await preflight(run);
      await reserve(run);
      await retryLostSessions(run, async () => {
        await prepare(run);
        await copyDisks(run);
        await switchOver(run);
      });
    }
  } catch (error) {
    const failure = failureOf(error);
    if (failure.code === 'vm/in-cloud' && run.status.source === null) return migrateWithCloud(run);
    const { isCommitted, ...reassignment } = await abortInLedger(run, failure);
    if (!isCommitted) return rollBack(run, failure, reassignment);
  }
  try {
    if (run.step.offline) return await completeOffline(run);
    const verified = await verify(run);
    const settled = await settle(run, verified);
    return await release(run, settled);
  } catch (error) {
    return failedOnTarget(run, failureOf(error));
  }
}
