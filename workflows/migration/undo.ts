/** The compensations of a migration's steps; rollback.ts runs them. */
import type { HostName } from '../../contracts/identity.ts';
import { begunSteps, hostSteps, targetQueueHost } from '../step-options.ts';
import type { HostSteps } from '../step-options.ts';
import type { MigrationRun } from './migration-run.ts';

/** Before another switchover attempt both hosts are needed, so a silent one gets more time. */
const onHost = (run: MigrationRun, host: HostName): HostSteps =>
  (run.willRetry ? begunSteps : hostSteps)(host);

export function undoPrepareOnFailure(run: MigrationRun): void {
  const { step } = run;
  run.undo.push('discardTarget', () =>
    onHost(run, targetQueueHost(step)).discardTarget({ ...step, isForNext: run.willRetry }));
}

export function undoCopyOnFailure(run: MigrationRun): void {
  const { step } = run;
  run.undo.push('abortSource', () => onHost(run, step.source).abortSource(step));
}
