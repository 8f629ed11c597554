/**
 * Waits until a replaced control worker may exit. Running workflows are pinned to the build that
 * started them, so it waits until none is left, and logs what it waits for.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import type { Logger } from 'pino';
import { describeDeployment, pinnedTo } from '../../client/temporal/deployment.ts';
import type { ControlVersion } from '../../client/temporal/deployment.ts';

const pollEveryMs = 2_000;
/**
 * The visibility store lists a workflow a moment after it starts, so one empty poll is not enough.
 */
const emptyPolls = 2;

/** Resolves when new workflows go to another build and none is left that is pinned to this one. */
export async function untilUnused(
  { client, version, log, everyMs = pollEveryMs }: {
    readonly client: Client; readonly version: ControlVersion; readonly log: Logger;
    readonly everyMs?: number;
  },
): Promise<void> {
  let logged = '';
  for (let empty = 0; empty < emptyPolls; await sleep(everyMs)) {
    const waitsFor = await whatFor(client, version)
      .catch((error: unknown) => `Temporal, which does not answer: ${String(error)}`);
    empty = waitsFor === null ? empty + 1 : 0;
    if (waitsFor !== null && waitsFor !== logged) log.info({ ...version, waitsFor }, 'finishing');
    logged = waitsFor ?? logged;
  }
}

async function whatFor(client: Client, version: ControlVersion): Promise<string | null> {
  const { current } = await describeDeployment(client, version.deploymentName);
  if (current === version.buildId) return 'another build to be made the current one';
  const { count } = await client.workflow.count(pinnedTo(version));
  return count === 0 ? null : `${count} running workflows of this build`;
}
