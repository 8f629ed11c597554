/** What a promotion reads from the Temporal on SQLite, and what it gives to the new one. */
import { existsSync } from 'node:fs';
import { mkdir, rename, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Client } from '@temporalio/client';
import { msToTs, optionalTsToMs } from '@temporalio/common/time';
import type proto from '@temporalio/proto';
import { grpcErrorOf, grpcStatus } from '../../../client/failure-of-error.ts';
import { repairNamesType } from '../../../contracts/dns/activities.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { endlessTypes } from '../backup/definitions.ts';
import type { Report } from './members.ts';

/** They keep nothing, and their schedules start them again. */
const sweepTypes = ['sweepMigrations', repairNamesType];
const reportEveryCount = 500;

export async function requireOneNamespace({ workflowService, options }: Client): Promise<void> {
  const others = (await workflowService.listNamespaces({})).namespaces
    .map((one) => one.namespaceInfo?.name ?? '')
    .filter((name) => name !== options.namespace && !['temporal-system', 'default'].includes(name));
  if (others.length === 0) return;
  throw new CodedError('control/refused', `Temporal also has the namespaces ${others.join(', ')}, `
    + 'which would be left behind; delete them with `temporal operator namespace delete`');
}

/** The ids of the workflows that must end first. The endless ones are started again. */
export async function openWorkflows(client: Client, beforeMs = Infinity): Promise<string[]> {
  const open: string[] = [];
  for await (const run of client.workflow.list({ query: "ExecutionStatus = 'Running'" })) {
    const isRestarted = sweepTypes.includes(run.type) || endlessTypes.includes(run.type);
    if (!isRestarted && run.startTime.getTime() < beforeMs) open.push(run.workflowId);
  }
  return open;
}

/**
 * The SDK's `historyToJSON` fails with separate copies of protobufjs. The command's bundle holds
 * its own, so both parts are loaded from the files.
 */
export function historyText(history: object): string {
  const besideTypes = createRequire(import.meta.resolve('@temporalio/proto'));
  const { History } = (besideTypes('@temporalio/proto') as typeof proto).temporal.api.history.v1;
  const { toJson } = besideTypes('protobufjs/ext/protojson') as
    { toJson: (type: unknown, message: unknown) => unknown };
  return JSON.stringify(toJson(History, History.fromObject(history)));
}

/** Writes each history that the folder lacks. Payloads stay encrypted. */
export async function saveHistories(client: Client, dir: string, report: Report): Promise<void> {
  await mkdir(dir, { recursive: true, mode: 0o700 });
  const query = `ExecutionStatus != 'Running'${
    sweepTypes.map((type) => ` AND WorkflowType != '${type}'`).join('')}`;
  let count = 0;
  for await (const { workflowId, runId } of client.workflow.list({ query })) {
    const path = join(dir, `${workflowId.replace(/[^\w-]/g, '_').slice(0, 150)}.${runId}.json`);
    if (existsSync(path)) continue;
    // Its retention may have ended just now.
    const history = await client.workflow.getHandle(workflowId, runId).fetchHistory()
      .catch((error: Error) =>
        (grpcErrorOf(error)?.code === grpcStatus.notFound ? null : Promise.reject(error)));
    if (history === null) continue;
    await writeFile(`${path}.new`, historyText(history));
    await rename(`${path}.new`, path);
    count += 1;
    if (count % reportEveryCount === 0) report(`  saved ${count} histories`);
  }
}

export async function readRetentionMs(client: Client): Promise<number | undefined> {
  const { namespace } = client.options;
  const { config } = await client.workflowService.describeNamespace({ namespace });
  return optionalTsToMs(config?.workflowExecutionRetentionTtl);
}

export const setRetention = (client: Client, retentionMs: number): Promise<unknown> =>
  client.workflowService.updateNamespace({
    namespace: client.options.namespace,
    config: { workflowExecutionRetentionTtl: msToTs(retentionMs) },
  });

/** Runs what these schedules have missed since `sinceMs`, unless they have run by now. */
export async function catchUpSchedules(
  client: Client, names: readonly string[], sinceMs: number,
): Promise<void> {
  for (const handle of names.map((name) => client.schedule.getHandle(name))) {
    const { state, info, policies } = await handle.describe();
    const start = new Date(Math.max(sinceMs, Date.now() - policies.catchupWindow));
    if (state.paused || info.numActionsTaken > 0 || start >= info.createdAt) continue;
    await handle.backfill({ start, end: info.createdAt });
  }
}
