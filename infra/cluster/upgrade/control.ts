/** The control worker's part of an upgrade. The worker itself keeps the old release running. */
import { z } from 'zod';
import { describeDeployment, makeCurrent } from '../../../client/temporal/deployment.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { controlDeployment as deploymentName } from '../../../contracts/identity.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { version } from '../../../lib/installation.ts';
import { chosenBuildId, isRelease } from '../../../lib/releases.ts';
import { configPath } from '../machine.ts';
import { isControlWorkerOff } from '../services.ts';
import { askLedger, askTemporal } from './clients.ts';
import { awaitService, refusal, restartStep } from './step.ts';
import type { Planner, Step, Upgrade } from './step.ts';

const workerKeys = z.looseObject({ buildId: z.string().optional() });

/** Returns the build that gets new workflows. Throws while a rollout is changing that. */
async function currentBuild({ machine }: Upgrade): Promise<string> {
  const { current, ramping } =
    await askTemporal(machine, (client) => describeDeployment(client, deploymentName));
  if (ramping === '') return current;
  throw refusal(`a rollout is moving workflows to the build ${ramping}. Let it end, or undo it; `
    + 'see `novacron rollout list`');
}

/** Empty while Temporal is down; the step then asks again. */
const currentBuildIfKnown = (upgrade: Upgrade): Promise<string> =>
  currentBuild(upgrade).catch((error: unknown) => {
    if (error instanceof CodedError && error.code === 'upgrade/refused') throw error;
    return '';
  });

const routingStep = (upgrade: Upgrade, planned: string): Step => ({
  name: 'workflows', isBehind: isRelease(planned) && planned !== version,
  summary: `send new workflows to ${version}; those that are running finish on their version`,
  run: async () => {
    const current = await currentBuild(upgrade);
    if (current !== '' && !isRelease(current)) {
      return upgrade.note(`New workflows stay with the build ${current}, which an operator chose. `
        + `To change that, run \`novacron rollout start control=${version}\`.`);
    }
    await awaitService(upgrade, 'control', () => askTemporal(upgrade.machine,
      (client) => makeCurrent(client, { deploymentName, buildId: version }, 'always')));
  },
});

export const controlSteps: Planner = async (upgrade) => {
  const { machine, supervisor, note } = upgrade;
  if (machine.founder === null) return [];
  const path = configPath(machine.layout, 'control');
  const chosen = chosenBuildId(path, readConfigFile({ path, schema: workerKeys }).buildId);
  if (chosen !== null || await isControlWorkerOff(supervisor)) {
    note(`The control worker is left alone, because ${chosen === null ? 'its unit is disabled'
      : `${path} sets the buildId ${chosen}`}. See "Control workers" in `
      + 'docs/operations/upgrade.md.');
    return [];
  }
  const polls = async (): Promise<void> => {
    const builds = await askLedger(machine, (ledger) => ledger.readReports('worker'));
    if (builds?.includes(version) === true) return;
    throw new CodedError('control/unreachable', `no worker of ${version} has reported yet`);
  };
  return [
    await restartStep(upgrade, 'control', `start the control worker of ${version}`, polls),
    routingStep(upgrade, await currentBuildIfKnown(upgrade)),
  ];
};
