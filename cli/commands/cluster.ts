/** `novacron init`, `join`, `join-token` and `services`: set up and run this machine's services. */
import { resolve } from 'node:path';
import { Option, type Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import type { HostClass, HostName } from '../../contracts/identity.ts';
import { tolerantCountMin } from '../../contracts/ledger/control-machines.ts';
import { clusterKeyPath } from '../../infra/cluster/backup/cluster-key.ts';
import { bridgeWarning } from '../../infra/cluster/bridge-choice.ts';
import {
  configPath, defaultBridge, layoutOf, readMachine, requireNoOpenRestore,
} from '../../infra/cluster/machine.ts';
import type { Machine } from '../../infra/cluster/machine.ts';
import type { InitFlags } from '../../infra/cluster/setup.ts';
import { readBridges } from '../../lib/bridges.ts';
import { readMachineList } from '../../lib/control-plane/machine-list.ts';
import { createJoinToken } from '../../lib/pki/join-token.ts';
import type { EndpointAddress } from '../../lib/rpc/authority-wire.ts';
import { readCount, readDurationMs, readEndpoint, readHostName, type Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { unaudited } from '../offer.ts';
import { printable, type CommandResult } from '../output.ts';
import { webSummary } from './api/web-summary.ts';
import { adoptedSummary, restoredSummary, type Summary } from './rebuilt-summary.ts';

// These load Temporal's client, which takes half a second.
const loadSetup = () => import('../../infra/cluster/setup.ts');
const loadJoin = () => import('../../infra/cluster/join.ts');
const loadServices = () => import('../../infra/cluster/services.ts');

const pathOptions = ['dir', 'images', 'memoryDir', 'temporalCa', 'temporalCert', 'temporalKey',
  'temporalApiKey', 'webCert', 'webKey', 'restore', 'keyFile'] as const;
type Options = Omit<InitFlags, 'uidBase' | 'certificateLifeMs'>
  & Source & { readonly uidBase?: string; readonly certificateLife?: string };

interface Source {
  readonly restore?: string;
  readonly keyFile?: string;
}

function readFlags({ world }: Context, options: Options): InitFlags & Source {
  const { name, temporal, uidBase, certificateLife, systemd } = options;
  if (name !== undefined) readHostName(name);
  if (temporal !== undefined) readEndpoint({ text: temporal, option: '--temporal' });
  return {
    ...options, webName: options.webName?.toLowerCase(),
    ...Object.fromEntries(pathOptions.flatMap((key) => (options[key] === undefined ? []
      : [[key, resolve(world.workingDirectory, options[key])]]))),
    systemd: systemd === false ? false : undefined, api: options.api === false ? false : undefined,
    database: options.database === false ? false : undefined,
    uidBase: uidBase === undefined ? undefined
      : readCount({ text: uidBase, option: '--uid-base', min: 1_000, max: 2_000_000_000 }),
    certificateLifeMs: certificateLife === undefined ? undefined
      : readDurationMs({ text: certificateLife, option: '--certificate-life', bareUnit: 's' }),
  };
}

export const reporter = ({ world }: Context) => (line: string): void =>
  world.stderr.write(`${printable(line)}\n`);

const shellWord = (text: string): string =>
  (/^[\w./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

interface TokenOptions {
  readonly valid: string;
  readonly edge?: boolean;
  readonly core?: string;
  readonly control?: boolean;
}

/** Whom a join token is for. */
interface Invitee {
  readonly host: HostName | null;
  readonly hostClass?: HostClass;
  readonly purpose: string;
  readonly option?: string;
  readonly control?: { readonly bundle: Buffer; readonly key: Buffer };
}

const anyHost: Invitee = { host: null, purpose: 'add one host' };

async function inviteeOf(context: Context, options: TokenOptions): Promise<Invitee> {
  const { edge, core } = options;
  if (options.control === true) {
    const { prepareInvitation } = await import('../../infra/cluster/control/invitation.ts');
    const control = await prepareInvitation(await openMachine(context, {}), reporter(context));
    return { host: null, purpose: 'give one machine the control plane and all its keys', control };
  }
  if (core !== undefined) {
    return { host: readHostName(core), hostClass: 'core', purpose: `make ${core} a core host` };
  }
  return edge === true ? { host: null, hostClass: 'edge', purpose: 'add one edge host' } : anyHost;
}

async function invitation(
  { world }: Context, dir: string, endpoint: EndpointAddress,
  { host, hostClass, purpose, control, option = '' }: Invitee, validMs = 3_600_000,
): Promise<Pick<CommandResult, 'fields' | 'lines'>> {
  const { token, expiresAtMs } = await createJoinToken(
    { dir, host, hostClass, control, addresses: [], endpoint, nowMs: world.now(), validMs });
  const until = new Date(expiresAtMs).toISOString().replace(/\.\d+/, '');
  return {
    fields: { token, expiresAtMs },
    lines: [`To ${purpose}, run this on it as root before ${until}:`, '',
      `  novacron join ${token}${option}`],
  };
}

/** Facts and consequences of the choices made for this machine. */
async function hostSummary(
  { layout, host }: Machine,
): Promise<Pick<CommandResult, 'fields' | 'lines'>> {
  const dirOption = layout.dir === null ? '' : ` --dir ${shellWord(layout.dir)}`;
  const { name, ...choices } = host;
  const unconnected = bridgeWarning(host.bridge, await readBridges());
  return {
    fields: { host: name, ...choices, configDir: layout.etc },
    lines: [
      `  configuration  ${layout.etc}`,
      `  disk images    ${host.images}`,
      `  VM network     bridge ${host.bridge}`,
      ...unconnected.length === 0 ? [] : ['', ...unconnected],
      ...host.accelerator === 'kvm' ? [] : ['',
        'VMs are emulated (TCG), which is many times slower than KVM. If KVM works here, repeat',
        'this command with --accelerator kvm.'],
      ...host.systemd ? [] : ['',
        `The services run without systemd and will not survive a reboot. Logs: ${layout.logs}`,
        `Stop them with \`novacron services stop${dirOption}\`; \`start\` starts them again.`],
    ],
  };
}

/** The configuration that the next command would read; null if it would find none. */
async function configInUse({ world }: Context): Promise<string | null> {
  const { findConfigPath } = await import('../../client/operator-config.ts');
  const { environment, workingDirectory } = world;
  try {
    return findConfigPath({ flag: null, environment, workingDirectory });
  } catch (error) {
    if (error instanceof CodedError) return null;
    throw error;
  }
}

interface Founded extends Summary {
  readonly machine: Machine;
  readonly invitee: Invitee;
}

async function found(context: Context, options: Options): Promise<Founded> {
  const [{ restore: backup, keyFile, ...flags }, report] =
    [readFlags(context, options), reporter(context)];
  if (backup !== undefined && keyFile !== undefined) {
    const { restoreCluster } = await import('../../infra/cluster/restore/restore.ts');
    const restored = await restoreCluster({ backup, keyFile }, flags, report);
    const invitee = restored.hasMoved
      ? { host: null, purpose: 'give each host the new address' } : anyHost;
    return { machine: restored.machine, invitee, ...restoredSummary(restored) };
  }
  if ((backup ?? keyFile) !== undefined) {
    throw new CodedError('input/invalid', 'pass both --restore and --key-file');
  }
  if (flags.adopt === true) {
    const { adoptCluster } = await import('../../infra/cluster/restore/adopt.ts');
    const adopted = await adoptCluster(flags, report);
    const invitee = { host: null, purpose: 'adopt one host with its VMs', option: ' --adopt' };
    return { machine: adopted.machine, invitee, ...adoptedSummary(adopted) };
  }
  const machine = await (await loadSetup()).initCluster(flags, report);
  return { machine, invitee: anyHost, fields: {}, lines: [] };
}

async function init(context: Context, options: Options): Promise<CommandResult> {
  const { machine, invitee, ...origin } = await found(context, options);
  const { layout, host, authority } = machine;
  const invite = await invitation(context, layout.state('authority'), authority, invitee);
  const operatorConfigPath = configPath(layout, 'operator');
  const keyPath = clusterKeyPath(layout);
  const isFound = await configInUse(context) === operatorConfigPath;
  const web = await webSummary(machine);
  const summary = await hostSummary(machine);
  return {
    exitCode: exitCodes.ok,
    fields: {
      ...summary.fields, operatorConfigPath, keyPath, ...web.fields, ...invite.fields,
      ...origin.fields,
    },
    lines: [
      `The cluster is running, with the host ${host.name} at ${host.address}.`,
      ...web.addresses, ...summary.lines,
      ...isFound ? [] : ['', 'For the following commands:',
        `  export NOVACRON_CONFIG=${shellWord(operatorConfigPath)}`],
      '', `Keep a copy of ${keyPath} off the cluster. Without it, the hourly backups`,
      'cannot be restored.',
      ...web.signIn, ...origin.lines, '', ...invite.lines, '',
      '`novacron join-token` prints another join command.',
    ],
  };
}

/** Says what the number of control machines means. */
export function controlLines({ layout }: Machine): string[] {
  const names = readMachineList(layout.etc)?.machines.map(({ name }) => name) ?? [];
  return names.length === 0 ? [] : ['', `Control machines: ${names.join(', ')}.`,
    names.length < tolerantCountMin
      ? 'With fewer than three none may fail; add one with `novacron join-token --control`.'
      : '`novacron control list` shows their state.'];
}

async function join(context: Context, text: string, options: Options): Promise<CommandResult> {
  const flags = readFlags(context, options);
  const token = (text === '-' ? await context.world.readTextFile('/dev/stdin') : text).trim();
  const machine = await (await loadJoin()).joinHost(token, flags, reporter(context));
  const { fields, lines } = await hostSummary(machine);
  const { name, address, edge } = machine.host;
  if (machine.founder !== null) {
    const web = await webSummary(machine);
    return { exitCode: exitCodes.ok, fields: { ...fields, ...web.fields, control: true }, lines: [
      `${name} at ${address} is a host and a control machine.`, ...web.addresses, ...lines,
      ...controlLines(machine)] };
  }
  return { exitCode: exitCodes.ok, fields, lines: [
    `${name} ${edge ? 'is an edge host' : `at ${address} is a host`} of the cluster at ${
      machine.authority.address}.`, ...lines, ...edge ? [] : ['',
      'To use `novacron` on this host, run `novacron login` with the token of an admin.']] };
}

async function joinToken(context: Context, options: TokenOptions): Promise<CommandResult> {
  const validMs = readDurationMs({ text: options.valid, option: '--valid', bareUnit: 's' });
  const { certificatesDir, authority } = await context.backend.config();
  if (certificatesDir === undefined || authority === undefined) {
    throw new CodedError('input/invalid', 'the configuration lacks certificatesDir or authority; '
      + 'run this on the machine where `novacron init` ran');
  }
  const invitee = await inviteeOf(context, options);
  const invite = await invitation(context, certificatesDir, authority, invitee, validMs);
  return { exitCode: exitCodes.ok, ...invite };
}

export async function openMachine(context: Context, options: Options): Promise<Machine> {
  (await import('../../infra/cluster/detect.ts')).requireRoot();
  const layout = layoutOf(readFlags(context, options).dir ?? null);
  const machine = readMachine(layout);
  if (machine !== null) return machine;
  throw new CodedError('input/invalid', `${configPath(layout, 'machine')} does not exist; run `
    + '`novacron init` or `novacron join` first, or pass the --dir that they were given');
}

async function start(
  context: Context, options: Options, action: 'resumeServices' | 'restartServices',
): Promise<CommandResult> {
  const machine = await openMachine(context, options);
  requireNoOpenRestore(machine.layout);
  const { [action]: begin } = await loadServices();
  const { awaitServices } = await import('../../infra/cluster/readiness.ts');
  const services = await begin(machine);
  await awaitServices(machine, reporter(context), machine.host.edge);
  return {
    exitCode: exitCodes.ok, fields: { services }, lines: [`running: ${services.join(', ')}`] };
}

async function stop(
  context: Context, options: Options & { readonly guests?: boolean },
): Promise<CommandResult> {
  const machine = await openMachine(context, options);
  const { servicesOf, shutDownGuests, supervisorOf } = await loadServices();
  if (options.guests === true) reporter(context)('powering the guests down');
  const vms = options.guests === true ? await shutDownGuests(machine) : null;
  await supervisorOf(machine).stop();
  const services = servicesOf(machine);
  return { exitCode: exitCodes.ok, fields: { services, vms }, lines: [
    ...vms?.map(({ vm, result }) => `${vm}: ${result}`) ?? [], `stopped: ${services.join(', ')}`,
    ...vms === null ? ['VMs keep running; those with automatic failover pause.'] : [],
  ] };
}

const dirOption = ['--dir <dir>',
  'keep all files in this directory instead of /etc, /var and /run; implies --no-systemd'] as const;

const withHostOptions = (command: Command, address: string): Command => command
  .option('--name <name>', "name of this host; default: the machine's")
  .option('--address <ip>', `address at which other hosts reach it; default: ${address}`)
  .option('--bridge <name>', 'existing bridge for VMs; default: that of the first machine, the '
    + `only one with an uplink, or a new, empty ${defaultBridge}`)
  .option('--images <dir>', 'directory of disk images; default: /var/lib/novacron/images')
  .option('--memory-dir <dir>', 'directory on a tmpfs for guest memory; default: in /dev/shm')
  .addOption(new Option('--accelerator <kind>', 'default: kvm if a test guest boots with it')
    .choices(['kvm', 'tcg']))
  .option('--uid-base <uid>', 'first of 1000 uids for VMs; default: outside /etc/subuid')
  .option(...dirOption)
  .option('--no-systemd', 'start detached processes even if systemd is running');

export function addClusterCommands(program: Command, context: Context): void {
  const { act } = context;
  act(withHostOptions(unaudited(program.command('init')), 'that of the default route')
    .description('make this machine a cluster of one host and print a join command')
    .option('--certificate-life <time>', 'life of certificates, which renew; default: 90 days')
    .option('--no-api', 'do not run the API server, which also serves the page and the audit log')
    .option('--no-database', 'use SQLite and files instead of PostgreSQL; for one control machine')
    .option('--web-name <name>', 'DNS name under which users open the page; default: the address')
    .option('--web-cert <file>', "the page's certificate chain; default: one from the cluster")
    .option('--web-key <file>', 'key of that certificate; both files are followed for changes')
    .option('--temporal <address:port>', 'use an existing Temporal instead of the embedded one')
    .option('--temporal-namespace <name>', 'default: novacron, or default if embedded')
    .option('--temporal-ca <file>', "authority of Temporal's server certificate")
    .option('--temporal-cert <file>', 'client certificate for Temporal')
    .option('--temporal-key <file>', 'key of that certificate')
    .option('--temporal-api-key <file>', 'file with an API key, as for Temporal Cloud')
    .addOption(new Option('--restore <backup>', 'restore a cluster from this file or directory')
      .conflicts(['adopt', 'certificateLife', 'api', 'temporal', 'temporalNamespace', 'temporalCa',
        'temporalCert', 'temporalKey', 'temporalApiKey', 'database']))
    .option('--key-file <file>', 'your copy of cluster.key, for --restore')
    .option('--adopt', 'rebuild a cluster from its hosts, because there is no backup'),
  (options: Options) => init(context, options));
  act(withHostOptions(unaudited(program.command('join <token>')),
    'that of the route to the cluster')
    .description('add this machine to a cluster as a host; the token - is read from stdin')
    .option('--edge', 'an edge host: only outbound connections, and may be offline for days')
    .option('--adopt', 'leave a cluster that is gone, and bring the VMs into this one'),
  (token: string, options: Options) => join(context, token, options));
  act(program.command('join-token').description('print a join command for one more host')
    .option('--valid <time>', 'at most 24h', '1h')
    .option('--edge', 'the host can only be an edge host')
    .addOption(new Option('--core <host>', 'promote this edge host to a core host')
      .conflicts('edge'))
    .addOption(new Option('--control', 'the host also becomes a control machine')
      .conflicts(['edge', 'core'])),
  (options: TokenOptions) => joinToken(context, options));
  const services = unaudited(program.command('services'))
    .description('start, stop or restart the services that `init` or `join` set up here');
  act(services.command('start').description('start them and wait until they work')
    .option('--dir <dir>', 'as given to `init` or `join`'),
  (options: Options) => start(context, options, 'resumeServices'));
  act(services.command('restart').description('restart them after an edit; VMs keep running')
    .option('--dir <dir>', 'as given to `init` or `join`'),
  (options: Options) => start(context, options, 'restartServices'));
  act(services.command('stop').description('stop them; VMs keep running')
    .option('--guests', 'power the VMs down first; they boot again with the services')
    .option('--dir <dir>', 'as given to `init` or `join`'),
  (options: Options & { guests?: boolean }) => stop(context, options));
}
