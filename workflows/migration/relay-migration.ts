/**
 * A migration that was started under a workflow id of the caller's choice. It runs as a child under
 * its canonical id (see ../relay.ts), and the caller's workflow mirrors its status.
 */
import {
  defineQuery, defineSignal, getExternalWorkflowHandle, setCurrentDetails, setHandler,
  workflowInfo,
} from '@temporalio/workflow';
import { migrationId } from '../../contracts/identity.ts';
import { migrateVmType, migrationMessages } from '../../contracts/migration.ts';
import type {
  MigrateVmInput, MigrationOutcome, MigrationStatus,
} from '../../contracts/migration.ts';
import { anyHost } from '../../contracts/placement/advice.ts';
import { codedFailure } from '../failure-of.ts';
import { currentDetails } from '../policy/current-details.ts';
import { initialStatus } from '../policy/outcome.ts';
import { forwardUpdatesTo, isForeignId, runChild } from '../relay.ts';
import { keywords } from '../search-attributes.ts';
import { decidingSteps } from '../step-options.ts';

const progressSignal = defineSignal<[MigrationStatus]>(migrationMessages.progress);

export const needsRelay = ({ vm, request, carried }: MigrateVmInput): boolean =>
  carried === undefined && isForeignId(migrationId(vm, request));

export async function relayMigration(input: MigrateVmInput): Promise<MigrationOutcome> {
  const { vm, target, request } = input;
  const workflowId = migrationId(vm, request);
  let status = initialStatus(input);
  const show = (next: MigrationStatus): void => {
    status = next;
    setCurrentDetails(`${currentDetails(status)}\n\nruns as \`${workflowId}\``);
  };
  show(status);
  setHandler(defineQuery<MigrationStatus>(migrationMessages.status), () => status);
  setHandler(progressSignal, show);
  forwardUpdatesTo(workflowId);
  const start = (isRestart: boolean): Promise<MigrationOutcome | null> => runChild(migrateVmType, {
    workflowId, args: [{ ...input, isRelayed: true }], staticSummary: `${vm} to ${target}`,
    workflowIdReusePolicy: isRestart ? 'ALLOW_DUPLICATE_FAILED_ONLY' : 'REJECT_DUPLICATE',
    typedSearchAttributes: keywords({ vm, target, outcome: 'running' }),
  });
  // A request that was made before returns its outcome; only a terminated one starts again.
  let outcome = await start(false);
  while (outcome === null) {
    outcome = await decidingSteps.awaitOutcome({ workflowId }) as MigrationOutcome | null
      ?? await start(true);
  }
  if (outcome.target !== target && target !== anyHost) {
    throw codedFailure('input/invalid',
      `request: ${request} already names the migration of ${vm} to ${outcome.target}`);
  }
  const percent = outcome.kind === 'completed' ? 100 : status.percent;
  show({ ...status, phase: 'done', source: outcome.source, percent, waitingFor: null, outcome });
  return outcome;
}

/**
 * Returns the function that sends a relayed migration's status to its parent. It sends only on a
 * new phase or whole percent, which bounds the parent's history.
 */
export function progressReporter({ isRelayed }: MigrateVmInput): (status: MigrationStatus) => void {
  const { parent } = workflowInfo();
  let sent = '';
  return (status) => {
    const key = `${status.phase} ${Math.floor(status.percent)}`;
    if (isRelayed !== true || parent === undefined || status.phase === 'done' || key === sent) {
      return;
    }
    sent = key;
    // The migration does not depend on a parent that has been terminated.
    void getExternalWorkflowHandle(parent.workflowId, parent.runId)
      .signal(progressSignal, status).catch(() => undefined);
  };
}
