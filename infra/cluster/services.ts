/**
 * Starts and stops a machine's services, as systemd units or as detached processes. Both forms are
 * derived from the unit files in infra/host.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  closeSync, existsSync, lstatSync, mkdirSync, openSync, readdirSync, readFileSync, readlinkSync,
  realpathSync, rmSync, statSync,
} from 'node:fs';
import { basename, join } from 'node:path';
import { z } from 'zod';
import { askHost, shutdownFlagName } from '../../client/host-socket.ts';
import type { GuestShutdown } from '../../client/host-socket.ts';
import { CodedError } from '../../contracts/failures.ts';
import { publicFileMode, secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import { installationRoot, scriptPath, version } from '../../lib/installation.ts';
import { pollUntil } from '../../lib/poll.ts';
import { signalProcess } from '../../lib/signal.ts';
import { backupTimer, writeBackupTimer } from './backup/timer.ts';
import { credentialsDir, writeIfMissing } from './config-files.ts';
import { ensureDefaultBridge, requireReachable, run, searchPath } from './detect.ts';
import { configPath, defaultBridge } from './machine.ts';
import type { Machine } from './machine.ts';
import { mountMemoryDir } from './memory/mount.ts';
import { adaptAppArmor, writeUnitSettings } from './unit-settings.ts';
import { logFolderVariable } from './service-logs.ts';

export type Service = 'authority' | 'ledger' | 'etcd' | 'database' | 'temporal' | 'temporal-front'
  | 'control' | 'renewal' | 'runner' | 'api';

const unitRoot = '/opt/novacron/';
const unitNode = `${unitRoot}node_modules/.bin/node`;
/** The longest TimeoutStopSec of these services. */
const stopMsMax = 30_000;
const guestGraceMs = 120_000;
const logTailLines = 8;
/** The units restart without end. Services wait for each other, so few exits mean a mistake. */
const restartCountMax = 3;

/** A machine's long-running services, in the order in which they start. */
export function servicesOf({ founder }: Pick<Machine, 'founder'>): readonly Service[] {
  if (founder === null) return ['renewal', 'runner'];
  const temporal: Service = founder.temporal === null ? 'temporal' : 'temporal-front';
  return ['authority', 'ledger', ...(founder.database ? ['etcd', 'database'] as const : []),
    ...(founder.hasFront ? [temporal] : []), 'control', 'renewal', 'runner',
    ...(founder.api ? ['api' as const] : [])];
}

const unitName = (service: string): string =>
  `novacron-${service}${service.endsWith('.socket') ? '' : '.service'}`;
const template = (service: string): string =>
  readFileSync(join(installationRoot, 'infra/host', unitName(service)), 'utf8');
const valuesOf = (unit: string, key: string): string[] =>
  [...unit.matchAll(new RegExp(`^${key}=(.*)$`, 'gm'))].flatMap(([, line = '']) => line.split(' '));

/** Maps a word of a unit's command line to this installation. */
function localPath(word: string): string {
  if (!word.startsWith(unitRoot)) return word;
  const path = scriptPath(word.slice(unitRoot.length));
  if (word === unitNode && !existsSync(path)) return process.execPath;
  // The link stays valid when an upgrade points it at another version.
  const isLinked = existsSync(unitRoot)
    && realpathSync(unitRoot) === realpathSync(installationRoot);
  return isLinked ? join(unitRoot, path.slice(installationRoot.length)) : path;
}

/** The text of a unit for this installation. `programs` are further paths that it executes. */
export function unitText(service: string, programs: readonly string[] = []): string {
  const quote = (word: string): string => (/^[\w@+=:,./-]+$/.test(word) ? word
    : JSON.stringify(word).replace(/[%$]/g, '$&$&'));
  const isInHome = [localPath(unitNode), installationRoot, ...programs]
    .some((path) => /^\/(home|root)\//.test(realpathSync(path)));
  return template(service)
    .replace(/(?<=^Exec\w+=.*)\/opt\/novacron\/\S+/gm, (word) => quote(localPath(word)))
    .replace(/(?<=^Documentation=file:\/\/)\S+/m,
      (word) => encodeURI(localPath(word)).replaceAll('%', '%%'))
    .replace(/^ProtectHome=yes$/m, (line) => (isInHome ? 'ProtectHome=read-only' : line));
}

/** Starts, stops and inspects the services of one machine. */
export interface Supervisor {
  /** Puts the units in place, and starts nothing. */
  install(): Promise<void>;
  /** Starts what is not running. */
  start(except?: readonly Service[]): Promise<void>;
  /** Stops these services, or all. Leaves guests running. */
  stop(only?: readonly Service[]): Promise<void>;
  /** Restarts those of these services, or of all, that run. None is left stopped. */
  restart(only?: readonly Service[]): Promise<void>;
  /** Gives a service a new process, whether or not it had one. */
  relaunch(service: Service): Promise<void>;
  pidOf(service: Service): Promise<number | null>;
  /** Whether the operator has switched it off. */
  isDisabled(service: Service): Promise<boolean>;
  /** Whether a service has exited with no restart to come, or keeps exiting, since `start`. */
  hasFailed(service: Service): Promise<boolean>;
  logTail(service: Service): Promise<string>;
  /** Where the operator finds the logs. */
  readonly logs: string;
}

/** Temporal's development server, if the configuration names one. */
function temporalPrograms({ layout, founder }: Machine): string[] {
  if (founder?.temporal !== null) return [];
  const path = configPath(layout, 'temporal');
  const schema = z.looseObject({ temporalPath: z.string().optional() });
  const { temporalPath } = readConfigFile({ path, schema });
  return temporalPath === undefined ? [] : [temporalPath];
}

const unitsOf = (machine: Machine): string[] => [
  ...machine.host.bridge === defaultBridge ? ['bridge'] : [],
  ...machine.host.mountsMemory ? ['memory'] : [], ...servicesOf(machine), 'guests',
];

/** Also the units that only a timer or another unit starts. */
const installedUnitsOf = (machine: Machine): string[] => [
  ...unitsOf(machine), ...machine.founder === null ? [] : ['backup'],
  ...machine.founder?.api ? ['directory.socket', 'directory@'] : [],
];

/** The units in /etc that differ from this version's. Such a file hides the package's unit. */
export function staleUnits(machine: Machine): { readonly path: string; readonly text: string }[] {
  if (!machine.host.systemd) return [];
  const programs = temporalPrograms(machine);
  return installedUnitsOf(machine).map((service) =>
    ({ path: join('/etc/systemd/system', unitName(service)), text: unitText(service, programs) }))
    .filter(({ path, text }) => lstatSync(path, { throwIfNoEntry: false })?.isFile() === true
      && readFileSync(path, 'utf8') !== text);
}

/** Rewrites the stale units, and returns the paths of their copies. */
export async function replaceUnits(machine: Machine): Promise<string[]> {
  const copies: string[] = [];
  for (const { path, text } of staleUnits(machine)) {
    const copy = join(machine.layout.etc, `${basename(path)}.before-${version}`);
    await writeFileAtomically({ path: copy, data: readFileSync(path), mode: secretFileMode });
    await writeFileAtomically({ path, data: text, mode: publicFileMode });
    copies.push(copy);
  }
  return copies;
}

async function installUnits(machine: Machine): Promise<void> {
  const { layout, founder } = machine;
  const programs = temporalPrograms(machine);
  for (const path of founder === null ? [] : [installationRoot, localPath(unitNode), ...programs]) {
    requireReachable(path, `the services run as system users, who can't reach ${path}`);
  }
  if (founder !== null) await writeBackupTimer();
  for (const service of installedUnitsOf(machine)) {
    const text = unitText(service, programs);
    const packaged = join('/lib/systemd/system', unitName(service));
    if (!existsSync(packaged) || readFileSync(packaged, 'utf8') !== text) {
      await writeIfMissing(join('/etc/systemd/system', unitName(service)), text, publicFileMode);
    }
    const [user] = valuesOf(text, 'User');
    if (user === undefined) continue;
    await run('id', user).catch(() => run('useradd', '--system', '--user-group', '--no-create-home',
      '--home-dir', '/nonexistent', '--shell', '/usr/sbin/nologin', user));
    // The directory stays root's. systemd gives each user its state directory.
    const dir = credentialsDir(layout, user.replace('novacron-', '') as 'ledger');
    const files = existsSync(dir) ? readdirSync(dir).map((name) => join(dir, name)) : [];
    if (files.length > 0) await run('chown', `${user}:`, ...files);
  }
  await writeUnitSettings(machine, unitsOf(machine));
  await run('systemctl', 'daemon-reload');
}

const journalTail = (match: string): Promise<string> =>
  run('journalctl', '--no-pager', '--quiet', '--output=cat', `--lines=${logTailLines}`, match);

function systemd(machine: Machine): Supervisor {
  const services = servicesOf(machine);
  const property = async (service: Service, name: string): Promise<string> =>
    (await run('systemctl', 'show', '--value', `--property=${name}`, unitName(service))).trim();
  return {
    logs: "journalctl -u 'novacron-*'",
    install: () => installUnits(machine),
    start: async (except = []) => {
      const units = unitsOf(machine).filter((unit) => !except.includes(unit as Service));
      await installUnits(machine);
      // This also resets NRestarts. It fails for a unit that has never been loaded.
      await run('systemctl', 'reset-failed', ...units.map(unitName)).catch(() => undefined);
      await run('systemctl', 'enable', '--now', ...units.map(unitName),
        ...machine.founder === null ? [] : [backupTimer]);
    },
    stop: async (only = services) => void await run('systemctl', 'stop', ...only.map(unitName)),
    restart: async (only = services) => {
      // First, because leases run out while the runner or the ledger is away.
      await installUnits(machine);
      await run('systemctl', 'try-restart', ...only.map(unitName));
    },
    relaunch: async (service) => {
      await run('systemctl', 'reset-failed', unitName(service)).catch(() => undefined);
      await run('systemctl', 'restart', unitName(service));
    },
    pidOf: async (service) => Number(await property(service, 'MainPID')) || null,
    isDisabled: async (service) =>
      /^(disabled|masked)/.test(await property(service, 'UnitFileState'))
      && await property(service, 'MainPID') === '0',
    hasFailed: async (service) => {
      const shown =
        await run('systemctl', 'show', '--property=ActiveState,NRestarts', unitName(service));
      return valuesOf(shown, 'ActiveState')[0] === 'failed'
        || Number(valuesOf(shown, 'NRestarts')[0]) >= restartCountMax;
    },
    // Without systemd's own lines, which would crowd out the reason.
    logTail: async (service) => await journalTail(`_SYSTEMD_UNIT=${unitName(service)}`)
      || journalTail(`--unit=${unitName(service)}`),
  };
}

/** Root's processes with this command line, from any installation. It needs no pid files. */
function pidsOf([, script = '', ...args]: readonly string[]): number[] {
  const stem = (path = ''): string => basename(path).replace(/\.[jt]s$/, '');
  return readdirSync('/proc').filter((name) => /^\d+$/.test(name)).map(Number).filter((pid) => {
    try {
      const [, other, ...rest] = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
      return stem(other) === stem(script) && rest.join('\0') === `${args.join('\0')}\0`
        && statSync(`/proc/${pid}`).uid === 0;
    } catch {
      return false;
    }
  });
}

function detached(machine: Machine): Supervisor {
  const { layout } = machine;
  const logPath = (service: Service): string => join(layout.logs, `${service}.log`);
  const commandOf = (service: Service): string[] => valuesOf(template(service), 'ExecStart')
    .map((word) => localPath(word).replace(/^\/etc\/novacron(?=\/)/, () => layout.etc));
  const isStopped = (service: Service): boolean => pidsOf(commandOf(service)).length === 0;
  const start = async (service: Service): Promise<void> => {
    const [program = '', ...args] = commandOf(service);
    const variables = valuesOf(template(service), 'Environment')
      .map((word) => word.split(/=(.*)/, 2) as [string, string]);
    variables.push([logFolderVariable, layout.logs]);
    const log = openSync(logPath(service), 'a', secretFileMode);
    const child = spawn(program, args, {
      detached: true, cwd: '/', stdio: ['ignore', log, log],
      env: { ...process.env, PATH: searchPath(), ...Object.fromEntries(variables) },
    });
    await once(child, 'spawn').finally(() => closeSync(log));
    child.unref();
  };
  const stop = async (service: Service): Promise<void> => {
    for (const pid of pidsOf(commandOf(service))) signalProcess(pid, 'SIGTERM');
    if (await pollUntil(() => isStopped(service), { timeoutMs: stopMsMax }) !== null) return;
    for (const pid of pidsOf(commandOf(service))) signalProcess(pid, 'SIGKILL');
  };
  const relaunch = (service: Service): Promise<void> => stop(service).then(() => start(service));
  return {
    logs: layout.logs,
    install: async () => void mkdirSync(layout.logs, { recursive: true }),
    start: async (except = []) => {
      mkdirSync(layout.logs, { recursive: true });
      if (machine.host.bridge === defaultBridge) await ensureDefaultBridge();
      if (machine.host.mountsMemory) await mountMemoryDir(layout);
      const wanted = servicesOf(machine).filter((service) => !except.includes(service));
      for (const service of wanted.filter(isStopped)) await start(service);
    },
    stop: async (only = servicesOf(machine)) => {
      for (const service of only.toReversed()) await stop(service);
    },
    restart: async (only = servicesOf(machine)) => {
      for (const service of only.filter((one) => !isStopped(one))) await relaunch(service);
    },
    relaunch,
    pidOf: async (service) => pidsOf(commandOf(service))[0] ?? null,
    isDisabled: async (service) => !servicesOf(machine).includes(service),
    hasFailed: async (service) => isStopped(service),
    logTail: async (service) =>
      readFileSync(logPath(service), 'utf8').trimEnd().split('\n').slice(-logTailLines).join('\n'),
  };
}

export const supervisorOf = (machine: Machine): Supervisor =>
  (machine.host.systemd ? systemd : detached)(machine);

/** Whether a service runs under another installation's Node, or under one that was replaced. */
export async function isOutdated(supervisor: Supervisor, service: Service): Promise<boolean> {
  const pid = await supervisor.pidOf(service);
  const own = realpathSync(localPath(unitNode));
  try {
    return pid !== null && readlinkSync(`/proc/${pid}/exe`) !== own;
  } catch {
    return false;
  }
}

export const runnerSocket = ({ layout }: Machine): string => join(layout.run, 'host.sock');

/** Starts the services, and lets the runner boot guests that a shutdown powered off. */
export async function startServices(
  machine: Machine, except: readonly Service[] = [],
): Promise<void> {
  rmSync(join(machine.layout.run, shutdownFlagName), { force: true });
  await adaptAppArmor(machine);
  await supervisorOf(machine).start(except);
}

/** A function or another machine may run the workflows. A new installation disables every unit. */
export const isControlWorkerOff = async (supervisor: Supervisor): Promise<boolean> =>
  await supervisor.isDisabled('control') && !await supervisor.isDisabled('runner');

/** Starts and returns the services, except a control worker that the operator has disabled. */
export async function resumeServices(machine: Machine): Promise<readonly Service[]> {
  const isUnwanted = machine.founder !== null && await isControlWorkerOff(supervisorOf(machine));
  await startServices(machine, isUnwanted ? ['control'] : []);
  return servicesOf(machine).filter((service) => service !== 'control' || !isUnwanted);
}

/** Restarts the services that run, and resumes the others. */
export async function restartServices(machine: Machine): Promise<readonly Service[]> {
  await supervisorOf(machine).restart();
  return resumeServices(machine);
}

/** Powers the guests down; they boot again when the services start. */
export async function shutDownGuests(machine: Machine): Promise<readonly GuestShutdown[]> {
  const { vms } = await askHost({
    socketPath: runnerSocket(machine),
    request: { version: 1, op: 'shutdown', graceMs: guestGraceMs },
  });
  const failed = vms.filter(({ result }) => result === 'failed').map(({ vm }) => vm);
  if (failed.length === 0) return vms;
  throw new CodedError('vmm/timeout', `${failed.join(', ')} did not stop; see the runner's log`);
}
