/**
 * `novacron control promote`: moves a control plane from SQLite and local files to PostgreSQL. No
 * tool converts Temporal's store, so running workflows end first and definitions are carried over.
 * promotion.json records the step, so that repeating the command completes it.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import { z } from 'zod';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { connectTemporal } from '../../../client/temporal/connection.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { removeFile, secretFileMode, writeFileAtomically } from '../../../lib/atomic-file.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { loopback } from '../../temporal/server-config.ts';
import { awaitDatabaseCopies } from '../backup/database-copies.ts';
import { readDefinitions, restoreDefinitions } from '../backup/definitions.ts';
import { configuredPath, localStore } from '../backup/settings.ts';
import { takeBackup } from '../backup/take.ts';
import { credentialsDir, databaseKeys } from '../config-files.ts';
import { readDatabaseConfig, writeDatabaseFiles } from '../database/files.ts';
import { ownProblem, readDatabaseStates } from '../database/health.ts';
import { requireDatabasePorts, requireDatabasePrograms } from '../database/programs.ts';
import { editConfig, editsBetween } from '../edit-config.ts';
import { configPath, isPromotionOpen, promotionPath } from '../machine.ts';
import type { Machine } from '../machine.ts';
import { awaitServices } from '../readiness.ts';
import { writeMachine } from '../restore/host-files.ts';
import { servicesOf, supervisorOf } from '../services.ts';
import { temporalConfig } from '../temporal-config.ts';
import { lockUpgrades, upgradeMachine } from '../upgrade/upgrade.ts';
import { waitOut } from './members.ts';
import type { Report } from './members.ts';
import {
  catchUpSchedules, openWorkflows, readRetentionMs, requireOneNamespace, saveHistories,
  setRetention,
} from './old-temporal.ts';

/** Temporal's list lags behind its workflows, and the audit log behind that list. */
const settleMs = 5_000;
const shownCountMax = 10;

const progress = z.object({
  version: z.literal(1), step: z.enum(['draining', 'switching']),
  /** The key of temporal.json, which is null there while the old server is closed. */
  front: z.unknown(),
  closed: z.object({
    atMs: z.number(), retentionMs: z.number().optional(), schedules: z.array(z.string()),
  }).optional(),
});
type Progress = z.infer<typeof progress>;

export interface PromotionOptions {
  readonly isPlan: boolean;
  /** How long to wait for running workflows. */
  readonly waitMs: number;
  readonly report: Report;
}

export interface Promotion {
  readonly state: 'planned' | 'promoted' | 'unneeded';
  /** The workflows that a planned promotion would wait for. */
  readonly openWorkflows: readonly string[];
  /** Null with an outside Temporal, which keeps its histories. */
  readonly historiesDir: string | null;
}

const savedPath = ({ layout }: Machine, name: string): string =>
  join(localStore(layout).directory, 'before-promotion', name);

const save = (path: string, value: object): Promise<void> =>
  writeFileAtomically({ path, data: JSON.stringify(value), mode: secretFileMode });

/** On loopback, which also works while the front is closed. */
async function ask<T>(machine: Machine, use: (client: Client) => Promise<T>): Promise<T> {
  const { port, namespace } = temporalConfig(machine);
  const client = await connectTemporal({ address: `${loopback}:${port}`, namespace, tls: null },
    join(credentialsDir(machine.layout, 'operator'), 'payload-keys.json'));
  return use(client).finally(() => client.connection.close());
}

/** Returns the time at which the old process had ended. */
async function restartTemporal(machine: Machine, keys: object, report: Report): Promise<number> {
  await editConfig(configPath(machine.layout, 'temporal'),
    Object.entries(keys).map(([key, value]) => ({ key: [key], value })));
  const supervisor = supervisorOf(machine);
  await supervisor.relaunch('temporal');
  const atMs = Date.now();
  await waitOut(() => ask(machine, (client) => client.workflow.count()).then(() => null,
    (error: unknown) => `temporal: ${failureOfError(error).detail}. Logs: ${supervisor.logs}`),
  report);
  return atMs;
}

/** Closes the old Temporal to workers and clients at a moment when nothing runs. */
async function drain(
  machine: Machine, { front }: Progress, { waitMs, report }: PromotionOptions,
): Promise<Progress['closed']> {
  const histories = savedPath(machine, 'histories');
  for (const deadline = performance.now() + waitMs; ;) {
    if (temporalConfig(machine).front === null) await restartTemporal(machine, { front }, report);
    report('saving the histories of closed workflows, and waiting for the running ones');
    await ask(machine, (client) => saveHistories(client, histories, report));
    await waitOut(async () => {
      const open = await ask(machine, openWorkflows);
      return open.length === 0 ? null : `these workflows must end, or be cancelled: ${
        open.slice(0, shownCountMax).join(', ')}${open.length > shownCountMax ? ' and more' : ''}`;
    }, report, deadline - performance.now());
    await sleep(settleMs);
    report('closing Temporal; until this command has ended, nothing can be started or migrated');
    const atMs = await restartTemporal(machine, { front: null }, report);
    await sleep(settleMs);
    // What a schedule starts from now on reaches no worker, and is caught up afterwards.
    if ((await ask(machine, (client) => openWorkflows(client, atMs))).length > 0) continue;
    return ask(machine, async (client) => {
      await saveHistories(client, histories, report);
      const definitions = await readDefinitions(client, 'all');
      await save(savedPath(machine, 'definitions.json'), definitions);
      const schedules = definitions.schedules.map(({ name }) => name);
      return { atMs, schedules, retentionMs: await readRetentionMs(client) };
    });
  }
}

async function switchOver(
  machine: Machine, { front, closed }: Progress, report: Report,
): Promise<void> {
  const [{ layout }, keys] = [machine, databaseKeys(machine)];
  report('moving to PostgreSQL');
  if (closed !== undefined) {
    await restartTemporal(machine, { ...keys['temporal'], temporalPath: undefined, front }, report);
  }
  // Each imports its files when it starts.
  const users = servicesOf(machine).filter((one) => one === 'control' || one === 'api');
  for (const user of users.filter((one) => configuredPath(layout, one, 'databasePath') === null)) {
    await editConfig(configPath(layout, user), editsBetween({}, keys[user]));
  }
  await supervisorOf(machine).restart(users);
  await awaitServices(machine, report);
  await waitOut(async () => (await awaitDatabaseCopies(layout, Date.now()))[0] ?? null, report);
  if (closed === undefined) return;
  await ask(machine, async (client) => {
    if (closed.retentionMs !== undefined) await setRetention(client, closed.retentionMs);
    await restoreDefinitions(client, savedPath(machine, 'definitions.json'));
    await catchUpSchedules(client, closed.schedules, closed.atMs);
  });
}

async function promote(machine: Machine, options: PromotionOptions): Promise<void> {
  const [{ layout, founder }, { report }] = [machine, options];
  const [path, isEmbedded] = [promotionPath(layout), founder?.temporal === null];
  let now: Progress = isPromotionOpen(layout) ? readConfigFile({ path, schema: progress })
    : { version: 1, step: 'draining', front: isEmbedded ? temporalConfig(machine).front : null };
  await save(path, now);
  report('starting etcd and PostgreSQL');
  await writeDatabaseFiles(machine);
  await writeMachine(machine);
  await supervisorOf(machine).start();
  const config = readDatabaseConfig(layout);
  await waitOut(async () => ownProblem(config, await readDatabaseStates(config)), report);
  if (now.step === 'draining') {
    const closed = isEmbedded ? await drain(machine, now, options) : undefined;
    now = { ...now, step: 'switching', closed };
    await save(path, now);
  }
  await switchOver(machine, now, report);
  await removeFile(path);
}

/** Failures: control/refused, before any change; control/unfinished, which a repeat continues. */
export async function promoteCluster(
  known: Machine, options: PromotionOptions,
): Promise<Promotion> {
  const [{ layout, host, founder }, { isPlan, report }] = [known, options];
  if (founder === null) {
    throw new CodedError('input/invalid', `run this on the machine ${known.authority.address}`);
  }
  const [isEmbedded, isOpen] = [founder.temporal === null, isPromotionOpen(layout)];
  const historiesDir = isEmbedded ? savedPath(known, 'histories') : null;
  if (founder.database && !isOpen) return { state: 'unneeded', openWorkflows: [], historiesDir };
  requireDatabasePrograms(host);
  if (!isOpen) {
    await requireDatabasePorts(host);
    if (isEmbedded) await ask(known, requireOneNamespace);
    const { steps, notes } = await upgradeMachine(
      known, { isPlan, skipsBackup: false, areMembersUpgraded: false, report });
    for (const note of notes) report(note);
    const isBackedUp = steps.some(({ name }) => name === 'backup');
    if (!isPlan && !isBackedUp) await takeBackup(known, report, { isBeforeUpgrade: true });
  }
  if (isPlan) {
    const open = isEmbedded ? await ask(known, openWorkflows) : [];
    return { state: 'planned', openWorkflows: open, historiesDir };
  }
  process.umask(0o022);
  const unlock = lockUpgrades(known);
  await promote({ ...known, founder: { ...founder, database: true } }, options).finally(unlock);
  return { state: 'promoted', openWorkflows: [], historiesDir };
}
