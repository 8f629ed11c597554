/** Temporal's part of an upgrade: its server or front, and its namespace. */
import { readFileSync, readdirSync } from 'node:fs';
import { basename } from 'node:path';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { checkDatabase } from '../../temporal/database.ts';
import { checkSchemas } from '../../temporal/postgresql.ts';
import { readTemporalTarget } from '../../temporal/preparation.ts';
import { run } from '../detect.ts';
import { configPath } from '../machine.ts';
import { temporalConfig } from '../temporal-config.ts';
import { prepareTemporal } from '../temporal-setup.ts';
import { askTemporal } from './clients.ts';
import { refusal, restartStep, type Planner, type Step, type Upgrade } from './step.ts';

/** The minor version, such as 1.31, of the server in a `temporal` program. */
const serverOf = (program: string): Promise<string | null> => run(program, '--version')
  .then((text) => /Server (\d+\.\d+)/.exec(text)?.[1] ?? null, () => null);

const childrenOf = (pid: number): string[] => readdirSync('/proc').filter((name) => {
  try {
    return readFileSync(`/proc/${name}/status`, 'utf8').includes(`\nPPid:\t${pid}\n`);
  } catch {
    return false;
  }
});

/**
 * The development server never upgrades its file's schema, so the restart must bring back the same
 * server. The running one can still be read through /proc after its program was replaced.
 */
async function requireSameServer({ supervisor }: Upgrade, program: string): Promise<void> {
  const pid = await supervisor.pidOf('temporal');
  const [child] = pid === null ? [] : childrenOf(pid);
  const runningProgram = `/proc/${child}/exe`;
  const running = child === undefined ? null : await serverOf(runningProgram);
  const next = await serverOf(program);
  if (next !== null && (running ?? next) === next) return;
  const found = next === null ? 'does not run' : `now holds the server ${next}`;
  throw refusal(`${program} ${found}, and Temporal's database opens only with the development `
    + `server that made it. Put that back${running === null ? ''
      : ` with \`cp --remove-destination ${runningProgram} ${program}\`; it is ${running}`}`);
}

function refuse(error: unknown): never {
  throw refusal(failureOfError(error).detail);
}

async function checkEmbedded(upgrade: Upgrade): Promise<string> {
  const { temporalPath, databasePath, postgresql } = temporalConfig(upgrade.machine);
  if (postgresql !== undefined) {
    await checkSchemas(postgresql).catch(refuse);
    return 'restart Temporal; it upgrades its schemas when it first runs beside the primary';
  }
  if (temporalPath !== undefined) {
    await requireSameServer(upgrade, temporalPath);
    return `restart Temporal; ${basename(databasePath)} stays with the server in ${temporalPath}`;
  }
  await checkDatabase(databasePath).catch(refuse);
  return 'restart Temporal with the packaged server';
}

export const temporalSteps: Planner = async (upgrade) => {
  const { machine } = upgrade;
  const { layout, founder } = machine;
  if (founder === null) return [];
  const answers = () => askTemporal(machine, (client) => client.workflow.count());
  // The embedded server prepares its namespace before it opens its front.
  if (founder.temporal === null) {
    return [await restartStep(upgrade, 'temporal', await checkEmbedded(upgrade), answers)];
  }
  const namespace: Step = {
    name: 'namespace',
    summary: `add what is missing to the namespace ${founder.temporalNamespace} at ${
      founder.temporal}`,
    run: () => prepareTemporal(layout, readTemporalTarget(configPath(layout, 'operator'))),
  };
  if (!founder.hasFront) return [namespace];
  return [
    await restartStep(upgrade, 'temporal-front', "restart Temporal's front", answers), namespace];
};
