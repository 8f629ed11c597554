/**
 * Runs a worker of each other release that workflows still need, as a child process. Temporal says
 * which those are, so an overlap needs no record on this machine and survives a reboot.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import type { Logger } from 'pino';
import { z } from 'zod';
import { buildsInUse, pinnedTo } from '../../client/temporal/deployment.ts';
import { keepStandbyType } from '../../contracts/cloud/standby.ts';
import { controlDeployment as deploymentName } from '../../contracts/identity.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import { scriptPath, version } from '../../lib/installation.ts';
import { commandOf, compareReleases, homeOf, isRelease, moduleIn } from '../../lib/releases.ts';

const busyPollMs = 5_000;
/** Only a rollout brings a drained release back. */
const idlePollMs = 10_000;
const lookMsMax = 30_000;

export interface ReleaseWorker {
  readonly isRunning: () => boolean;
  readonly stop: () => Promise<void>;
}

interface OverlapPorts {
  readonly needed: () => Promise<readonly string[]>;
  readonly start: (release: string) => Promise<ReleaseWorker>;
  readonly log: Pick<Logger, 'info' | 'error'>;
}

/** Keeps one worker for each needed release. */
export class Overlap {
  readonly #ports: OverlapPorts;
  readonly #workers = new Map<string, ReleaseWorker>();
  #neededBefore: readonly string[] = [];

  constructor(ports: OverlapPorts) {
    this.#ports = ports;
  }

  /** Returns whether any release is needed or still runs. */
  async adjust(): Promise<boolean> {
    const { start, log } = this.#ports;
    const needed = await this.#ports.needed();
    for (const release of needed.filter((one) => this.#workers.get(one)?.isRunning() !== true)) {
      log.info({ release }, 'starting a worker for the workflows of another release');
      await start(release).then((worker) => this.#workers.set(release, worker),
        (error: unknown) => log.error({ release, err: error }, 'its workflows have no worker'));
    }
    for (const [release, worker] of this.#workers) {
      // Temporal lists a workflow a moment after it starts, so one look is not enough.
      if (needed.includes(release) || this.#neededBefore.includes(release)) continue;
      await worker.stop();
      this.#workers.delete(release);
      log.info({ release }, 'no workflow needs that release any more; its worker has ended');
    }
    this.#neededBefore = needed;
    return needed.length + this.#workers.size > 0;
  }

  async close(): Promise<void> {
    await Promise.all([...this.#workers.values()].map((worker) => worker.stop()));
  }
}

/** The keys that a release's strict schema accepts. */
async function keysOf(release: string): Promise<string[]> {
  const { controlConfig } = await import(moduleIn(homeOf(release), 'runners/config') ?? '') as
    { controlConfig: z.ZodObject };
  return Object.keys(controlConfig.shape);
}

async function startWorker(
  release: string, configPath: string, log: Logger,
): Promise<ReleaseWorker> {
  const installed = commandOf(release, 'runners/control/main');
  if (installed === null) {
    const missing = `${homeOf(release)} is missing`;
    if (compareReleases(release, version) > 0) throw new Error(`${missing}; install it again`);
    // Patch markers let newer code continue an older history, but not the reverse.
    log.warn({ release }, `${missing}, so the code of ${version} continues its workflows`);
  }
  const [program, script] = installed ?? [process.execPath, scriptPath('runners/control/main.ts')];
  const keys = installed === null ? null : await keysOf(release);
  const settings = Object.entries({
    ...readConfigFile({ path: configPath, schema: z.looseObject({}) }),
    // The parent holds the ports.
    buildId: release, metrics: null, codec: null, faultSocket: null,
  }).filter(([key]) => keys?.includes(key) ?? true);
  const folder = mkdtempSync(join(tmpdir(), 'novacron-control-'));
  const path = join(folder, 'control.json');
  writeFileSync(path, JSON.stringify(Object.fromEntries(settings)));
  const child = spawn(program, [script, '--config', path], { stdio: ['ignore', 1, 2] });
  const ended = once(child, 'close').catch(() => undefined)
    .then(() => rmSync(folder, { recursive: true, force: true }));
  const kill = (): void => void child.kill();
  process.once('exit', kill);
  void ended.then(() => process.off('exit', kill));
  return {
    isRunning: () => child.exitCode === null && child.signalCode === null,
    stop: () => (kill(), ended),
  };
}

/** Release 0.2.0 pinned its standbys, which never end and would keep its worker for ever. */
async function unpinStandbys(client: Client, buildId: string): Promise<void> {
  const query = `${pinnedTo({ deploymentName, buildId })} AND WorkflowType = "${keepStandbyType}"`;
  for await (const { workflowId, runId } of client.workflow.list({ query })) {
    await client.workflowService.updateWorkflowExecutionOptions({
      namespace: client.options.namespace, workflowExecution: { workflowId, runId },
      workflowExecutionOptions: { versioningOverride: { autoUpgrade: true } },
      updateMask: { paths: ['versioning_override'] },
    });
  }
}

async function neededReleases(client: Client, log: Logger): Promise<string[]> {
  const others = (await buildsInUse(client, deploymentName))
    .filter(({ buildId }) => isRelease(buildId) && buildId !== version);
  for (const { buildId } of others.filter(({ isRouted }) => !isRouted)) {
    await unpinStandbys(client, buildId)
      .catch((error: unknown) => log.warn({ buildId, err: error }, 'a standby stays pinned'));
  }
  return others.map(({ buildId }) => buildId);
}

/** Returns when `signal` has aborted and the children have ended. */
export async function runOtherReleases(
  { client, configPath, log, signal }: {
    readonly client: Client; readonly configPath: string; readonly log: Logger;
    readonly signal: AbortSignal;
  },
): Promise<void> {
  const overlap = new Overlap({
    needed: () => client.withAbortSignal(AbortSignal.any([signal, AbortSignal.timeout(lookMsMax)]),
      () => neededReleases(client, log)),
    start: (release) => startWorker(release, configPath, log), log,
  });
  while (!signal.aborted) {
    const isBusy = await overlap.adjust().catch((error: unknown) => {
      log.debug({ error: String(error) }, 'Temporal did not say which releases are in use');
      return true;
    });
    await sleep(isBusy ? busyPollMs : idlePollMs, undefined, { signal }).catch(() => undefined);
  }
  await overlap.close();
}
