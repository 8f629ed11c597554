/** Waits until a machine's services work, judged the way their clients use them. */
import { askHost } from '../../client/host-socket.ts';
import { readClusterStatus } from '../../client/diagnosis/cluster-status.ts';
import { loadOperatorConfig } from '../../client/operator-config.ts';
import { CodedError } from '../../contracts/failures.ts';
import {
  lacksAddress, listenAddressesOf, missingMounts, statePathsOf,
} from '../../lib/boot-wait.ts';
import { readInputFile } from '../../lib/input-file.ts';
import { pollUntil } from '../../lib/poll.ts';
import { apiUrl, configPath } from './machine.ts';
import type { Machine } from './machine.ts';
import { runnerSocket, servicesOf, supervisorOf } from './services.ts';
import type { Service } from './services.ts';

/** A start takes about 15 s, and many times that on an emulated or overloaded machine. */
const readyMsMax = 600_000;
const checkEveryMs = 500;
/** A wait this long may be a closed port or a wrong setting, so the operator gets the details. */
const explainEveryMs = 30_000;

/** The runner's other checks are about the machine, and `novacron status` shows them. */
const startChecks = ['worker', 'ledger', 'temporal', 'gate'];

interface Obstacle {
  readonly service: Service;
  readonly problem: string;
}

/** The runner's checks pass only after the ledger has listed it and Temporal has answered. */
async function runnerObstacle(machine: Machine, mayBeOffline: boolean): Promise<Obstacle | null> {
  const problem = await askHost({
    socketPath: runnerSocket(machine), request: { version: 1, op: 'status' },
  }).then(({ status }) => startChecks.map((name) => status.checks[name] ?? 'ok')
    .find((result) => result !== 'ok' && !mayBeOffline),
    () => 'it has not opened its socket yet');
  return problem === undefined ? null : { service: 'runner', problem };
}

/** The operator may have moved the server to an address that this machine cannot check. */
export async function apiObstacle({ layout }: Machine): Promise<Obstacle | null> {
  const { listen, https } = readInputFile(configPath(layout, 'api')) as
    { listen?: { address?: string; port?: number }; https?: object };
  if (https || `http://${listen?.address}:${listen?.port}` !== apiUrl) return null;
  return fetch(`${apiUrl}/healthz`)
    .then(() => null, () => ({ service: 'api', problem: 'it does not listen yet' }));
}

async function founderObstacle(machine: Machine): Promise<Obstacle | null> {
  const { parts } = await readClusterStatus(loadOperatorConfig({
    flag: configPath(machine.layout, 'operator'), environment: {}, workingDirectory: '/' }));
  const down = parts.find(({ problem }) => problem !== null);
  if (down === undefined) return machine.founder?.api ? apiObstacle(machine) : null;
  const service = servicesOf(machine).find((name) => name.startsWith(down.name)) ?? 'control';
  const advice = service === 'control' && await supervisorOf(machine).isDisabled(service)
    ? '; unless a function replaces it, run `systemctl enable --now novacron-control`' : '';
  return { service, problem: `${down.problem ?? ''}${advice}` };
}

/** Something that only the operator can provide, and for which a service waits without limit. */
async function lackOf({ layout, host }: Machine, service: Service): Promise<string | null> {
  const path = configPath(layout, service === 'runner' ? 'host' : service);
  // The service reports a damaged file itself.
  const config = await Promise.resolve().then(() => readInputFile(path)).catch(() => null);
  const [mount] = host.systemd ? await missingMounts(statePathsOf(config)) : [];
  if (mount !== undefined) return `${mount} is not mounted. The service goes on once it is`;
  for (const address of listenAddressesOf(config)) {
    if (!await lacksAddress(address)) continue;
    return `this machine lacks the address ${address} of ${path}. The service goes on once it `
      + 'has it';
  }
  return null;
}

/** Throws `host/unreachable`, with the end of its log, if a service exits or stays unready. */
export async function awaitServices(
  machine: Machine, report: (line: string) => void, mayBeOffline = false,
): Promise<void> {
  const supervisor = supervisorOf(machine);
  const describe = ({ service, problem }: Obstacle): string =>
    `${service}: ${problem}. Logs: ${supervisor.logs}`;
  const failure = async (obstacle: Obstacle): Promise<CodedError> => new CodedError(
    'host/unreachable', `${describe(obstacle)}\n${await supervisor.logTail(obstacle.service)}`);
  const deadline = performance.now() + readyMsMax;
  let explainAtMs = performance.now() + explainEveryMs;
  await pollUntil(async () => {
    for (const service of servicesOf(machine)) {
      if (await supervisor.hasFailed(service)) throw await failure({ service, problem: 'exited' });
    }
    const obstacle = await runnerObstacle(machine, mayBeOffline)
      ?? (machine.founder === null ? null : await founderObstacle(machine));
    if (obstacle === null || performance.now() < explainAtMs) return obstacle === null;
    if (performance.now() > deadline) throw await failure(obstacle);
    for (const service of servicesOf(machine)) {
      const problem = await lackOf(machine, service);
      if (problem !== null) throw await failure({ service, problem });
    }
    report(`still waiting (Ctrl-C is safe) for ${describe(obstacle)}`);
    explainAtMs = performance.now() + explainEveryMs;
    return false;
  }, { timeoutMs: Infinity, intervalMs: checkEveryMs });
}
