/** The host runner's part of an upgrade. Its VMs keep running, and the next runner adopts them. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { askHost, type LocalStatus } from '../../../client/host-socket.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { version } from '../../../lib/installation.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { configPath, type Machine } from '../machine.ts';
import { isOutdated, runnerSocket } from '../services.ts';
import { awaitService, type Planner, type Upgrade } from './step.ts';

const pollEveryMs = 500;

const slots = z.looseObject({
  chosen: z.string().nullable(), trial: z.looseObject({ version: z.string() }).nullable(),
});

/** The versions that a rollout has chosen for this host, or is trying on it. */
export function rolloutChoices({ layout }: Machine): string[] {
  const { stateDir } = readConfigFile(
    { path: configPath(layout, 'host'), schema: z.looseObject({ stateDir: z.string() }) });
  const path = join(stateDir, 'builds.json');
  if (!existsSync(path)) return [];
  const { chosen, trial } = readConfigFile({ path, schema: slots });
  return [chosen ?? [], trial?.version ?? []].flat();
}

const statusOf = async (machine: Machine): Promise<LocalStatus> => (await askHost(
  { socketPath: runnerSocket(machine), request: { version: 1, op: 'status' } })).status;

/** Lets the runner end its migrations and exit. Returns false if none answers. */
async function finishRunner({ machine, supervisor, report }: Upgrade): Promise<boolean> {
  const { pid } = await statusOf(machine).catch(() => ({ pid: null }));
  if (pid === null) return false;
  await askHost({ socketPath: runnerSocket(machine), request: { version: 1, op: 'finish' } });
  let shown = '';
  await pollUntil(async () => {
    const open = (await statusOf(machine).catch(() => null))?.openMigrations.join(', ') ?? '';
    if (open !== '' && open !== shown) report(`  waiting (Ctrl-C is safe) for ${open} to migrate`);
    shown = open;
    return await supervisor.pidOf('runner') !== pid;
  }, { timeoutMs: Infinity, intervalMs: pollEveryMs });
  return true;
}

export const runnerSteps: Planner = async (upgrade) => {
  const { machine, supervisor, note } = upgrade;
  const choices = rolloutChoices(machine);
  if (choices.length > 0) {
    note(`A rollout has fixed this host's runner at ${choices.at(-1)}. To make the hosts follow `
      + 'the installed version, run `novacron rollout start runner=default`.');
    if (choices.some((choice) => choice !== version)) return [];
  }
  return [{
    name: 'runner', isBehind: await isOutdated(supervisor, 'runner'),
    summary: 'replace the runner once its migrations have ended; VMs keep running',
    run: async () => {
      const isRestartedBySystemd = await finishRunner(upgrade) && machine.host.systemd;
      if (!isRestartedBySystemd) await supervisor.relaunch('runner');
      await awaitService(upgrade, 'runner', () => statusOf(machine));
    },
  }];
};
