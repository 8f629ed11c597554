/** The steps of an upgrade, in their order. */
import { existsSync, realpathSync } from 'node:fs';
import { dirname } from 'node:path';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { installationRoot, version } from '../../../lib/installation.ts';
import { homeOf } from '../../../lib/releases.ts';
import { takeBackup } from '../backup/take.ts';
import { writeFounderConfigs, writeHostConfigs } from '../config-files.ts';
import { run } from '../detect.ts';
import { apiObstacle, awaitServices } from '../readiness.ts';
import {
  isControlWorkerOff, replaceUnits, servicesOf, staleUnits, type Service,
} from '../services.ts';
import { adaptAppArmor } from '../unit-settings.ts';
import { controlSteps } from './control.ts';
import { databaseSteps } from './database.ts';
import { ledgerSteps } from './ledger.ts';
import { runnerSteps } from './runner.ts';
import { refusal, restartStep, type Planner } from './step.ts';
import { temporalSteps } from './temporal.ts';

const backupSteps: Planner = async ({ machine, skipsBackup, report, note }) => {
  if (machine.founder === null || skipsBackup) return [];
  return [{ name: 'backup', summary: 'back up the control plane', run: async () => {
    const { path, keyPath, warnings } = await takeBackup(
      machine, (line) => report(`  ${line}`), { isBeforeUpgrade: true },
    ).catch((error: unknown) => {
      throw new CodedError('upgrade/refused', `no backup: ${failureOfError(error).detail}. `
        + 'If you have taken one yourself, add --no-backup', error);
    });
    note(`The backup is ${path}. Only ${keyPath} opens it: keep a copy of that off the cluster.`);
    for (const warning of warnings) note(`The backup has a warning: ${warning}`);
  } }];
};

/** The package's units start whichever version this link names. */
function requireLinked(): void {
  const link = `${dirname(homeOf(version))}/novacron`;
  const own = realpathSync(installationRoot);
  if (own !== homeOf(version) || !existsSync(link) || realpathSync(link) === own) return;
  throw refusal(`${link} leads to ${realpathSync(link)}, not to this version. Run `
    + `\`update-alternatives --set novacron ${own}\` first`);
}

const configurationSteps: Planner = async ({ machine, supervisor, note }) => {
  requireLinked();
  const stale = staleUnits(machine);
  return [{
    name: 'configuration',
    summary: ['write missing configuration files, and install the units',
      ...stale.map(({ path }) => `replace ${path}`)].join('; '),
    run: async () => {
      if (machine.founder !== null) await writeFounderConfigs(machine, machine.founder, null);
      await writeHostConfigs(machine);
      for (const copy of await replaceUnits(machine)) {
        note(`A unit was replaced. Move any lines of your own from ${copy} to a drop-in.`);
      }
      await adaptAppArmor(machine);
      await supervisor.install();
    },
  }];
};

/** A service that has no state to take care of. */
const plain = (service: Service, what: string): Planner => async (upgrade) => {
  if (!servicesOf(upgrade.machine).includes(service)) return [];
  return [await restartStep(upgrade, service, `restart ${what}`, async () => {
    const obstacle = service === 'api' ? await apiObstacle(upgrade.machine) : null;
    if (obstacle !== null) throw new CodedError('host/unreachable', obstacle.problem);
  })];
};

/** Operators enable these units themselves, so they are not among the machine's services. */
const cloudSteps: Planner = async ({ machine }) => {
  if (!machine.host.systemd) return [];
  const units = 'novacron-cloud@*.service';
  const active = await run('systemctl', 'list-units', '--no-legend', '--state=active', units);
  return active.trim() === '' ? [] : [{
    name: 'cloud', summary: 'restart the cloud workers; their uploads resume',
    run: async () => void await run('systemctl', 'try-restart', units),
  }];
};

const checkSteps: Planner = async ({ machine, supervisor, report }) => [{
  name: 'check', summary: 'start any new service, and wait until all work',
  run: async () => {
    await supervisor.start(await isControlWorkerOff(supervisor) ? ['control'] : []);
    await awaitServices(machine, (line) => report(`  ${line}`), machine.host.edge);
  },
}];

/** Stores come before their users: a new worker or API server writes what an old ledger refuses. */
export const planners: readonly Planner[] = [
  backupSteps,
  configurationSteps,
  databaseSteps,
  temporalSteps,
  ledgerSteps,
  cloudSteps,
  controlSteps,
  plain('api', 'the API server'),
  plain('authority', 'the authority'),
  plain('renewal', 'the renewal of certificates'),
  runnerSteps,
  checkSteps,
];
