/**
 * Composes the product in a lab: certificates, Temporal's dev server with its mutual-TLS front, the
 * ledger, a control worker and a host runner per host; and port forwards from this machine's
 * loopback to Temporal, its UI, the codec server and the ledger. Everything is started as a
 * process, as on real hosts.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Client } from '@temporalio/client';
import { z } from 'zod';
import type { Identity, SiteName } from '../contracts/identity.ts';
import type { LedgerKeeping } from '../contracts/ledger-group.ts';
import type { Ledger } from '../contracts/ownership.ts';
import type { TlsMaterial } from '../lib/pki/certificates.ts';
import { connectLedger } from '../client/ledger/client.ts';
import { openRevocationList } from '../lib/pki/revocation.ts';
import type { RevocationList } from '../lib/pki/revocation.ts';
import { connectTemporal } from '../client/temporal/connection.ts';
import { temporalTarget } from '../client/temporal/target.ts';
import type { TemporalTarget } from '../client/temporal/target.ts';
import {
  controlSettings, hostSettings, temporalSettings,
} from '../infra/cluster/process-configs.ts';
import { cacheDirectory, nativeProgram, scriptPath } from '../lib/installation.ts';
import type { HostConfig } from '../runners/config.ts';
import { freePort } from '../runners/free-port.ts';
import { loopback, openPortForwards } from './port-forwards.ts';
import type { Endpoint } from './port-forwards.ts';
import type { QemuProgram } from './guest-image.ts';
import type { Lab } from './lab.ts';
import { ledgerNames, ledgerPlaces, startLedger } from './ledger.ts';
import { vmBridge } from './network/plan.ts';
import type { LabHost } from './network/plan.ts';
import { frontName, issueCredentials } from './credentials.ts';
import type { LabCredentials } from './credentials.ts';
import { requireBuilt } from './installed-files.ts';
import { labPorts } from './ports.ts';
import { labVariable } from './processes.ts';
import { unitEnvironment } from './unit-environment.ts';
import { startVolumeServer, volumeServer } from './volumes.ts';
import type { LabVolume } from './volumes.ts';

/** Layer-2 segment that every host of the lab carries. */
export const labSegment = 'lab';
/** First of the users that VMMs run as; hosts get a thousand each, so that none share a user. */
const firstUid = 200_000;

/** What a composed lab offers to this machine; kept in the lab's record. */
export const labServices = z.strictObject({
  /** Temporal's frontend on loopback; `tls` null where no certificate is asked there. */
  temporal: temporalTarget,
  /** Temporal's UI on loopback; null where the cluster has none. */
  uiUrl: z.string().nullable(),
  /** Where a browser has payloads read for that UI; null without one. */
  codecUrl: z.string().nullable(),
  ledgerPort: z.int(),
  /** Of the other members that keep the ledger together. */
  otherLedgerPorts: z.array(z.int()).default([]),
  /** Configuration for the `novacron` command. */
  operatorConfigPath: z.string(),
  payloadKeysPath: z.string(),
  accelerator: z.enum(['tcg', 'kvm']),
});
export type LabServices = z.infer<typeof labServices>;

/** A Temporal that runs in the lab's control namespace. */
export interface LabTemporal {
  /** Where the lab's processes reach it, by mutual TLS. */
  readonly front: Endpoint;
  readonly namespace: string;
  /** What this machine is led to: the front itself, or a way past its TLS on its loopback. */
  readonly forwardTarget: Endpoint & { readonly asksCertificate: boolean };
  readonly ui: Endpoint | null;
}

/** What composing needs. */
export interface ComposeOptions {
  readonly lab: Lab;
  readonly program: QemuProgram;
  /**
   * With `init`, processes get only the settings that `novacron init` writes. The default, `tests`,
   * adds fault points, gossip and a codec endpoint, and makes every migration a first one.
   */
  readonly settings?: 'tests' | 'init';
  /** Default: development. The packaged server exists only once the set-up has built it. */
  readonly temporalServer?: 'development' | 'packaged';
  /** Starts another Temporal than the dev server, and makes its namespace ready. */
  readonly startTemporal?: (
    lab: Lab, credentials: LabCredentials, codecUrl: string | null) => Promise<LabTemporal>;
  /** Default: one. More than one share the control queue, each with a certificate of its own. */
  readonly controlCount?: number;
  /** Profile of the processes' configurations. Default: lab. */
  readonly profile?: 'lab' | 'production';
  /** QEMU of each host, where they differ. */
  readonly programOf?: (host: LabHost) => QemuProgram;
  /** Default: TCG, which is the same on every machine. */
  readonly accelerator?: 'tcg' | 'kvm';
  /** Where hosts look for files that hold moved VMs before their first instruction. */
  readonly holdDirectory?: string;
  /** Hosts keep baselines of VMs that left. Default: none, so that every move is a first one. */
  readonly baselines?: boolean;
  /** These hosts start with an empty image directory, which the others do not see. */
  readonly hostsWithoutImages?: readonly string[];
  /** Of every host's configuration, in the place of the lab's own. */
  readonly hostSettings?: Partial<HostConfig>;
  /** Members that keep the ledger together. Default: one, which is alone. */
  readonly ledgerCount?: number;
  /** Length of leases, ms; default that of the product. Tests of what happens at their end wait. */
  readonly leaseTtlMs?: number;
  /** This lab as a site of a group of sites (sites.ts), and who speaks for it. */
  readonly site?: { readonly name: SiteName; readonly voices: readonly Endpoint[] };
  /** Volumes of a server of their own, empty at first; none starts none. */
  readonly volumes?: readonly LabVolume[];
  /** Of a process by its name, beside its own; a host's guards have its runner's. Default: {}. */
  readonly environmentOf?: (process: string) => Readonly<Record<string, string>>;
  /** Called as each part is up, with what it is. */
  readonly onStep?: (step: string) => void;
}

/** Folder of one host's durable things. */
export const hostStateDirectory = (lab: Lab, host: LabHost): string =>
  join(lab.directories.data, host.name);
/** Folder of the images that VMs may be made from. */
export const imageDirectory = (lab: Lab): string => join(lab.directories.data, 'guest');

/** Socket at which a process of the lab lets its fault points be armed. */
export const faultSocketOf = (lab: Lab, process: string): string =>
  join(lab.directories.runtime, `${process}-faults.sock`);

const mainOf = (process: string): string => scriptPath(`runners/${process}/main.ts`);

/** Process names of the lab's control workers, which their certificates bear too. */
const controlNames = (count: number): string[] =>
  Array.from({ length: count }, (_, index) => (index === 0 ? 'control' : `control-${index + 1}`));

/** How a process of the lab reaches Temporal. */
const temporalFor = ({ front, namespace }: LabTemporal, tls: TlsMaterial): TemporalTarget => ({
  address: `${front.address}:${front.port}`, namespace,
  tls: { certPath: tls.certPath, keyPath: tls.keyPath, caPath: tls.caPath, serverName: null },
});
const listenAt = (address: string, port: number): Endpoint => ({ address, port });

/** Temporal's program: on PATH, or where the bootstrap has built it. */
export const temporalPath = (): string => {
  const built = join(cacheDirectory, 'bin/temporal');
  return existsSync(built) ? built : 'temporal';
};

/** The dev server on the control namespace's loopback, and its TLS front on the lab's network. */
async function startDevServer(
  { lab, temporalServer }: ComposeOptions, credentials: LabCredentials, codecUrl: string | null,
): Promise<LabTemporal> {
  const front = { address: lab.plan.controlAddress, port: labPorts.temporalFront };
  const config = lab.writeConfig('temporal', {
    ...temporalSettings({
      temporalPath: temporalServer === 'packaged' ? null : temporalPath(),
      databasePath: join(lab.directories.data, 'temporal.db'),
      namespace: 'default', port: labPorts.temporal, uiPort: labPorts.temporalUi,
      front: {
        listen: front, tls: credentials.of({ role: 'temporal', name: 'front' }),
        revokedPath: credentials.revokedPath,
      },
    }),
    codecEndpoint: codecUrl,
  });
  await lab.start({
    name: 'temporal', namespace: lab.plan.controlNamespace, ready: 'line', isRaised: true,
    command: [
      process.execPath, scriptPath('infra/temporal/dev-server.ts'), '--config', config],
    environment: unitEnvironment('temporal'),
  });
  return {
    front, namespace: 'default', ui: { address: loopback, port: labPorts.temporalUi },
    forwardTarget: { address: loopback, port: labPorts.temporal, asksCertificate: false },
  };
}

/** What every worker is made from. */
interface WorkerParts {
  readonly options: ComposeOptions;
  readonly credentials: LabCredentials;
  readonly temporal: LabTemporal;
}

async function startControl(
  { options, credentials, temporal }: WorkerParts,
  { name, metricsPort, uiPort }: {
    readonly name: string; readonly metricsPort: number;
    /** Of the UI that this worker reads payloads for; null for none. */
    readonly uiPort: number | null;
  },
): Promise<void> {
  const { lab, environmentOf, profile = 'lab' } = options;
  const tls = credentials.of({ role: 'control', name });
  const forTests = {
    profile, faultSocket: profile === 'lab' ? faultSocketOf(lab, name) : null,
    buildId: 'lab', site: options.site ?? null,
    codec: uiPort === null ? null : {
      listen: listenAt(loopback, labPorts.codec),
      origins: [loopback, 'localhost'].map((host) => `http://${host}:${uiPort}`),
    },
  };
  const config = lab.writeConfig(name, {
    ...controlSettings({
      tls, revokedPath: credentials.listFor(name), payloadKeysPath: credentials.payloadKeysPath,
      temporal: temporalFor(temporal, tls), ledger: ledgerPlaces(lab.plan, options.ledgerCount),
      metrics: listenAt(lab.plan.controlAddress, metricsPort),
      stateDir: join(lab.directories.data, name),
    }),
    ...(options.settings !== 'init' && forTests),
  });
  await lab.start({
    name, namespace: lab.plan.controlNamespace, ready: 'line', isRaised: true,
    command: [process.execPath, mainOf('control'), '--config', config],
    environment: { ...unitEnvironment('control'), ...environmentOf?.(name) },
  });
}

/** The name under which `startLibvirtHost` makes a libvirt that this host's runner uses. */
export const libvirtNameOf = ({ number }: LabHost): string =>
  (number === 1 ? 'libvirt' : `libvirt${number}`);

/** Runs the command that follows with an empty folder over the lab's images. */
const withoutImages = (lab: Lab): string[] => ['unshare', '--mount', 'sh', '-c',
  'mount --bind "$(mktemp -d "$0.XXXX")" "$0" && exec "$@"', imageDirectory(lab)];

async function startHost(
  { options, credentials, temporal }: WorkerParts, host: LabHost,
): Promise<void> {
  const { lab, profile = 'lab' } = options;
  const program = options.programOf?.(host) ?? options.program;
  requireBuilt(nativeProgram('guard'));
  const tls = credentials.of({ role: 'host', name: host.name });
  const environment = options.environmentOf?.(`host-${host.name}`) ?? {};
  const forTests = {
    profile, faultSocket: profile === 'lab' ? faultSocketOf(lab, `host-${host.name}`) : null,
    holdDirectory: options.holdDirectory ?? null, gossip: true,
    baselines: options.baselines === true ? {} : { memoryBytesMax: 0, diskBytesMax: 0 },
    // The lab's hosts share their images: no disk would ever be sent.
    baseImages: false, libvirtRoot: join(lab.directories.data, libvirtNameOf(host)),
  };
  const config = lab.writeConfig(`host-${host.name}`, {
    ...hostSettings({
      name: host.name, stateDir: hostStateDirectory(lab, host), images: imageDirectory(lab),
      runtimeDir: join(lab.directories.runtime, host.name),
      memoryDir: join(lab.directories.memory, host.name),
      temporal: temporalFor(temporal, tls), ledger: ledgerPlaces(lab.plan, options.ledgerCount),
      tls, revokedPath: credentials.listFor(host.name),
      payloadKeysPath: credentials.payloadKeysPath,
      peer: listenAt(host.migrationAddress, labPorts.peer),
      lanes: listenAt(host.migrationAddress, labPorts.lanes),
      metrics: listenAt(host.managementAddress, labPorts.metrics),
      bridge: vmBridge, segment: labSegment, edge: false,
      // Guards and VMMs get no other environment: without it nothing would count them.
      qemu: {
        command: program.command,
        environment: { ...program.environment, ...environment, [labVariable]: lab.id } },
      qemuImg: program.qemuImg ?? ['qemu-img'], accelerator: options.accelerator ?? 'tcg',
      uidBase: firstUid + host.number * 1_000,
    }),
    ...(options.settings !== 'init' && forTests),
    ...options.hostSettings,
  });
  await lab.start({
    name: `host-${host.name}`, namespace: host.namespace, ready: 'line',
    command: [
      ...options.hostsWithoutImages?.includes(host.name) ? withoutImages(lab) : [],
      process.execPath, mainOf('host'), '--config', config],
    environment: { ...unitEnvironment('runner'), ...environment },
  });
}

/** Where this machine looks for the lab's ledger. */
const ledgerEndpoints = (
  { ledgerPort, otherLedgerPorts }: Pick<LabServices, 'ledgerPort' | 'otherLedgerPorts'>,
) => ({
  address: loopback, port: ledgerPort,
  others: otherLedgerPorts.map((port) => ({ address: loopback, port })),
});

function writeOperatorConfig(
  lab: Lab, credentials: LabCredentials, services: Omit<LabServices, 'operatorConfigPath'>,
): string {
  return lab.writeConfig('operator', {
    temporal: { ...services.temporal, uiUrl: services.uiUrl },
    payloadKeysPath: credentials.payloadKeysPath,
    ledger: ledgerEndpoints(services),
    tls: credentials.of({ role: 'operator', name: 'lab' }),
    revokedPath: credentials.revokedPath, certificatesDir: credentials.directory,
    hosts: Object.fromEntries(lab.plan.hosts.map((host) => [
      host.name, { localSocket: join(lab.directories.runtime, host.name, 'host.sock'),
        imageDirectories: [imageDirectory(lab)] }])),
  });
}

/** Starts everything and answers how this machine reaches it. */
export async function composeLab(options: ComposeOptions): Promise<LabServices> {
  const { lab, onStep = () => undefined, startTemporal } = options;
  const controls = controlNames(options.controlCount ?? 1);
  const { ledgerCount = 1, leaseTtlMs, environmentOf = () => ({}), settings = 'tests' } = options;
  const credentials = await issueCredentials(lab, controls, ledgerNames(ledgerCount));
  const operator = credentials.of({ role: 'operator', name: 'lab' });
  onStep('certificates');
  const codecPort = await freePort();
  const codecUrl = settings === 'init' ? null : `http://${loopback}:${codecPort}`;
  const [temporal] = await Promise.all([
    startTemporal?.(lab, credentials, codecUrl) ?? startDevServer(options, credentials, codecUrl),
    startLedger(lab, {
      count: ledgerCount, leaseTtlMs, environmentOf, revokedPath: credentials.listFor('ledger'),
      voices: options.site?.voices ?? null, settings,
      tlsOf: (name) => credentials.of({ role: 'ledger', name }),
    }).then(() => onStep('ledger')),
    startVolumeServer(lab, {
      volumes: options.volumes ?? [], revokedPath: credentials.revokedPath,
      tls: credentials.of({ role: 'volume', name: volumeServer.name }),
    }),
  ]);
  onStep('Temporal');
  const { others, ...firstLedger } = ledgerPlaces(lab.plan, ledgerCount);
  const ports = await openPortForwards(lab, [
    firstLedger, temporal.forwardTarget,
    ...(temporal.ui === null ? [] : [temporal.ui, {
      address: loopback, port: labPorts.codec, outsidePort: codecPort,
      credentials: { tls: operator, revokedPath: credentials.revokedPath },
    }]),
    ...others,
  ]);
  const [ledgerPort = 0, temporalPort = 0] = ports;
  const uiPort = temporal.ui === null ? undefined : ports[2];
  const partial = {
    temporal: {
      address: `127.0.0.1:${temporalPort}`, namespace: temporal.namespace,
      tls: temporal.forwardTarget.asksCertificate ? { ...operator, serverName: frontName } : null,
    },
    uiUrl: uiPort === undefined ? null : `http://${loopback}:${uiPort}`,
    codecUrl: uiPort === undefined ? null : codecUrl,
    ledgerPort, otherLedgerPorts: ports.slice(ports.length - others.length),
    payloadKeysPath: credentials.payloadKeysPath,
    accelerator: options.accelerator ?? ('tcg' as const),
  };
  const parts = { options, credentials, temporal };
  await Promise.all([
    ...controls.map(async (name, index) => {
      await startControl(parts, {
        name, metricsPort: labPorts.metrics + 1 + index,
        uiPort: index === 0 ? uiPort ?? null : null,
      });
      onStep(index === 0 ? 'control worker' : `control worker ${index + 1}`);
    }),
    ...lab.plan.hosts.map(async (host) => {
      await startHost(parts, host);
      onStep(`host ${host.name}`);
    }),
  ]);
  const services = {
    ...partial, operatorConfigPath: writeOperatorConfig(lab, credentials, partial),
  };
  lab.note('services', services);
  return services;
}

/** How this machine reaches a lab that was composed before; null when it was not. */
export function servicesOf(lab: Lab): LabServices | null {
  const parsed = labServices.safeParse(lab.notes['services']);
  return parsed.success ? parsed.data : null;
}

/** A Temporal client for the lab's server. */
export async function connectLabTemporal(services: LabServices): Promise<Client> {
  return await connectTemporal(services.temporal, services.payloadKeysPath);
}

/** A certificate that the lab has issued, with the list of those taken back. */
export function credentialsOf(lab: Lab, { role, name }: Identity): {
  readonly material: TlsMaterial; readonly revoked: RevocationList;
} {
  const directory = join(lab.directories.data, 'certificates');
  const caPath = join(directory, 'ca.pem');
  return {
    material: {
      certPath: join(directory, `${role}-${name}.pem`),
      keyPath: join(directory, `${role}-${name}-key.pem`), caPath,
    },
    revoked: openRevocationList({ path: join(directory, 'revoked.json'), caPath }),
  };
}

/** A ledger client with the lab operator's certificate, whoever decides and whatever restarts. */
export function connectLabLedger(
  lab: Lab, services: LabServices, identity: Identity = { role: 'operator', name: 'lab' },
): Ledger & LedgerKeeping {
  const { material, revoked } = credentialsOf(lab, identity);
  return connectLedger({ ...ledgerEndpoints(services), tls: material, revoked });
}
