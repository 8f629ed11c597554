/**
 * Schemas of the runners' configuration files, and their loader. The doc comment of each key is
 * its entry in docs/reference/configuration.md.
 */
import { isIP } from 'node:net';
import { resolve } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../contracts/failures.ts';
import { isHostName, isSiteName } from '../contracts/identity.ts';
import {
  addressOrNameField, countField, durationField, endpointField, endpointWith, ledgerField,
  nameField, pathField as path, segmentField, sizeField, textField, tlsField,
} from '../contracts/input/fields.ts';
import { addProblem } from '../contracts/input/problems.ts';
import { limits, timing } from '../contracts/limits.ts';
import { rdmaChoices } from '../contracts/migration/rdma.ts';
import { hookNameField, hookTimeoutMsMax } from '../contracts/recovery/plan-hooks.ts';
import { switchNames } from '../contracts/rollout/flags.ts';
import { temporalTarget } from '../client/temporal/target.ts';
import { configOrExit } from '../lib/config-exit.ts';
import { readConfigFile } from '../lib/input-file.ts';
import { nativeProgram } from '../lib/installation.ts';
import { defaultUidBase } from '../lib/uid-range.ts';
import { sharedNetworks } from './segments.ts';

const siteName = nameField(30, 'paris').refine(isSiteName);
const bridge = textField(/^[A-Za-z0-9_][A-Za-z0-9._-]{0,14}$/,
  "a bridge name: 1 to 15 letters, digits, '.', '_' and '-', e.g. br0");
const command = (example: string) => z.preprocess(
  (value) => (typeof value === 'string' && !/\s/.test(value) ? [value] : value),
  z.array(z.string().min(1), `a program and its arguments, e.g. ["${example}"]`).min(1).max(64))
  .default([example]);

/** Whether a listen address stands for all addresses of the machine. */
export const isWildcard = (address: string): boolean => /^[0.:]+$/.test(address);

const listener = endpointWith({}).superRefine(({ address }, context) => {
  if (isIP(address) !== 0) return;
  addProblem(context, ['address'],
    `found "${address}", expected an IP address to listen on, e.g. 192.0.2.11 or 0.0.0.0`);
});

const temporal = temporalTarget.extend({
  /** Address and port of the Temporal frontend. */
  address: textField(/^[^\s:]+:\d{1,5}$|^\[[0-9a-fA-F:]+\]:\d{1,5}$/,
    'address:port, e.g. 127.0.0.1:7233'),
});

const processFields = {
  /** Version of the file format. */
  version: z.literal(1).default(1),
  /** `production` requires TLS to Temporal and payload keys, and refuses test-only keys. */
  profile: z.enum(['lab', 'production']).default('production'),
  /** Identity of this process for mutual TLS. */
  tls: tlsField,
  /** The list of revoked certificates. The process keeps it up to date. */
  revokedPath: path,
  /** Listen address for /metrics and /healthz; null turns them off. */
  metrics: listener.nullable().default(null),
  /** Least severe level that is logged. */
  logLevel: z.enum(['trace', 'debug', 'info', 'warn', 'error', 'silent']).default('info'),
};

const workerFields = {
  /** Connection to Temporal. */
  temporal,
  /** Address of the ownership ledger. */
  ledger: ledgerField,
  /** Keys that encrypt workflow payloads; null (lab only) leaves them unencrypted. */
  payloadKeysPath: path.nullable(),
  /** Lab only: socket through which tests arm fault points. */
  faultSocket: path.nullable().default(null),
};

const hostFields = z.strictObject({
  ...processFields,
  ...workerFields,
  /** Name of this host; must match its certificate. */
  name: nameField(30, 'h1').refine(isHostName),
  /** Folder for durable state: VM directories, disks and migration records. */
  stateDir: path.default('/var/lib/novacron'),
  /** Folder for sockets and pid files; may be emptied at a reboot. */
  runtimeDir: path.default('/run/novacron'),
  /** Folder on a tmpfs for the files that hold guest memory. */
  memoryDir: path.default('/dev/shm/novacron'),
  /** How many times its RAM this host may promise to guests. They must still fit in `memoryDir`. */
  memoryOvercommit: z.number('a factor from 1 to 100, e.g. 1.5').min(1).max(100).default(1),
  /** Listen address for the control connections of migrations. */
  peer: listener,
  /** Listen address for the data connections (lanes) of migrations. */
  lanes: listener,
  /**
   * IP address or DNS name that peers call, with the ports of `peer` and `lanes`: for NAT or a
   * wildcard listen address. Default: the listen address, or for a wildcard this host's address on
   * the route to the ledger.
   */
  advertiseAddress: addressOrNameField.refine((address) => !isWildcard(address))
    .nullable().default(null),
  /** Bridge of the `segments` that are given only by name. They are all one network. */
  vmBridge: bridge.nullable().default(null),
  /** Network segments that this host carries: each a name, a bridge and optionally a VLAN. */
  segments: z.array(z.union([segmentField, z.strictObject({
    /** Name of the segment, the same on every host. */
    name: segmentField,
    /** Bridge to which the segment's network cards are attached. */
    bridge,
    /** VLAN of the cards on that bridge, which must have VLAN filtering on. */
    vlan: countField(1, 4094, 20).optional(),
  })], 'a name such as office, or {name: office, bridge: br0}')).max(64).default([]),
  /** One more segment, whose addresses follow their VMs by host routes. */
  routed: z.strictObject({
    /** Name of the routed segment. */
    segment: segmentField,
    /** Bridge for its network cards. */
    bridge,
    /** Kernel routing table for the host routes. Tables from 253 on belong to the system. */
    table: countField(1, 252, 100),
  }).nullable().default(null),
  /** How QEMU is started. */
  qemu: z.strictObject({
    /** The QEMU program and any leading arguments. */
    command: command('/usr/bin/qemu-system-x86_64'),
    /** Extra environment variables for QEMU. */
    environment: z.record(textField(/^[A-Z_][A-Z0-9_]*$/, 'a name such as LD_LIBRARY_PATH'),
      z.string()).default({}),
  }).prefault({}),
  /**
   * The TPM that seals the keys of encrypted VMs with local autonomy, as `systemd-creds
   * --tpm2-device` takes it. With null, or without the device, such VMs wait for the ledger.
   */
  tpmDevice: z.string().min(1).max(200).nullable().default('/dev/tpmrm0'),
  /** The qemu-img program and any leading arguments. */
  qemuImg: command('/usr/bin/qemu-img'),
  /**
   * The folder under which the runner finds libvirt's /run, /etc/libvirt and /var/lib/libvirt, if
   * libvirt runs in a container. Images must have the same paths on both sides.
   */
  libvirtRoot: path.default('/'),
  /** Folders from which new VMs may take source images and kernels. */
  imageDirectories: z.array(path).max(16).default(['/var/lib/novacron/images']),
  /** Folders within which `function deploy --dir` may grant access. */
  functionDirectories: z.array(path).max(16).default([]),
  /** Firmware for new UEFI VMs. If it is missing, the distribution's OVMF is used. */
  firmware: z.strictObject({
    /** UEFI code image. */
    uefiCode: path,
    /** Template of the UEFI variable store. */
    uefiVars: path,
  }).default({ uefiCode: '/usr/share/OVMF/OVMF_CODE.fd',
    uefiVars: '/usr/share/OVMF/OVMF_VARS.fd' }),
  /** The guard, which stops a VM when its lease expires. Default: the installed one. */
  guardPath: path.default(() => nativeProgram('guard')),
  /** The program that connects VMs to shared volumes, or null. Default: the installed one. */
  volumePath: path.nullable().default(() => nativeProgram('volume')),
  /** `kvm`, or `tcg` (emulation) where KVM does not work. `novacron doctor` shows which. */
  accelerator: z.enum(['tcg', 'kvm']),
  /** Serves virtio network cards in the kernel, which is faster. Needs KVM and /dev/vhost-net. */
  vhostNet: z.boolean().default(false),
  /** Serves each virtio disk in a thread of its own instead of QEMU's main loop. Needs QEMU 10. */
  ioThreads: z.boolean().default(false),
  /** Memory and disks kept of VMs that left, so that a return sends only what changed. */
  baselines: z.strictObject({
    /** Most memory kept; 0 keeps none. It contains the guests' secrets. */
    memoryBytesMax: sizeField({ example: '64GiB' }).default(limits.baselineMemoryBytesMax),
    /** Most disk space kept; 0 keeps none. */
    diskBytesMax: sizeField({ example: '1TiB' }).default(limits.baselineDiskBytesMax),
    /** Hours after which a baseline is deleted. */
    hoursMax: countField(1, 24 * 365, 24).default(limits.baselineHoursMax),
  }).prefault({}),
  /** Whether migrations skip disk blocks that the target has in the VM's source image. */
  baseImages: z.boolean().default(true),
  /** Days after which an unused image that came from another host is removed; null for never. */
  fetchedImageDays: countField(1, 3_650, 30).nullable().default(30),
  /** A cache of source images that the hosts of a region share; null for none. */
  regionalCache: z.strictObject({
    /** The shared folder. */
    directory: path,
    /** Size limit of the cache. */
    bytesMax: sizeField({ min: 1, example: '100GiB' }),
  }).nullable().default(null),
  /** Whether incoming VMs may reuse memory pages of VMs in the same `pageGroup`. */
  pageGroups: z.boolean().default(true),
  /** Kind of network over which migrations may use RDMA, which is not encrypted; null for none. */
  rdma: z.enum(rdmaChoices).nullable().default(null),
  /**
   * Kill switches: optimisations that migrations from this host do not use. Each costs time or
   * bytes, never correctness.
   */
  switchedOff: z.array(z.enum(switchNames)).default([]),
  /**
   * Whether this is an [edge host](../guides/edge.md), which only makes outbound connections and
   * may be away for days. Let `peer` and `lanes` listen on loopback.
   */
  edge: z.boolean().default(false),
  /** Programs that `novacron rollout start maintenance=NAME` may run as root, by name. */
  hooks: z.record(nameField(40, 'kernel'), z.strictObject({
    /** The program and its arguments. */
    command: z.array(z.string().min(1), 'a program and its arguments, e.g. ["/usr/bin/true"]')
      .min(1).max(64),
    /** Whether it reboots the host. The rollout then waits for a new boot id. */
    reboots: z.boolean().default(false),
  })).default({}),
  /** Versions to which a rollout may switch this runner. */
  builds: z.strictObject({
    /** Folder that holds each as `novacron-VERSION`. */
    directory: path.default('/opt'),
    /** Time for a new version to reach the ledger and Temporal before it is undone. */
    trialMs: durationField(1_000, 3_600_000, '60s').default(60_000),
  }).prefault({}),
  /** Whether this host exchanges liveness and capacity with others, by UDP on the `peer` port. */
  gossip: z.boolean().default(false),
  /** First of 1000 uids for QEMU processes, one per VM. Keep them out of /etc/subuid's ranges. */
  uidBase: countField(1_000, 2_000_000_000, defaultUidBase).default(defaultUidBase),
  /** Lab only: a migrated VM waits before it resumes while this folder has a file of its name. */
  holdDirectory: path.nullable().default(null),
});

function checkPorts(config: z.infer<typeof hostFields>, context: z.core.$RefinementCtx): void {
  const pairs = [['peer', 'lanes'], ['peer', 'metrics'], ['lanes', 'metrics']] as const;
  for (const [first, second] of pairs) {
    const [a, b] = [config[first], config[second]];
    if (b === null || a.port === 0 || a.port !== b.port) continue;
    if (a.address !== b.address && !isWildcard(a.address) && !isWildcard(b.address)) continue;
    addProblem(context, [second, 'port'], `${first} and ${second} both use port ${a.port}: `
      + `give each its own, e.g. ${a.port} and ${a.port + 1}`);
  }
}

/** A configuration with names only keeps its wiring; the runner warns about it. */
function checkSegments(config: z.infer<typeof hostFields>, context: z.core.$RefinementCtx): void {
  if (config.segments.every((segment) => typeof segment === 'string')) return;
  for (const problem of sharedNetworks(config)) addProblem(context, ['segments'], problem);
}

/** Host runner. */
export const hostConfig = hostFields.superRefine(checkPorts).superRefine(checkSegments);
export type HostConfig = z.infer<typeof hostConfig>;

const ownSite = z.strictObject({
  /** Addresses of this site's replicas in the group of sites. */
  voices: z.array(endpointField).min(1).max(9),
});

const memberGroup = z.strictObject({
  /** Id of this member. A machine that has lost its `stateDir` must rejoin under a new id. */
  id: z.int().min(1),
  /** All members, the same list on each. Their ports are for members only. */
  members: z.array(endpointWith({
    /** Id of the member. */
    id: z.int().min(1),
    /** Name in the member's certificate. */
    name: z.string().min(1).max(64),
  })).min(1).max(9),
  /**
   * Ids of the members that started the group; never changes. Any other member waits until it is
   * added with `novacron group members`.
   */
  founders: z.array(z.int().min(1)).min(1).max(7),
  /** Listen address for the other members. */
  listen: listener,
});

/** Ledger. */
export const ledgerConfig = z.strictObject({
  ...processFields,
  /** Folder for the ledger's log. */
  stateDir: path,
  /** Listen address for hosts, control workers and operators. */
  listen: listener,
  /** Lease length; only the lab may change it. Hosts learn it at each renewal. */
  leaseTtlMs: durationField(1_000, 60_000, '12s').default(timing.leaseTtlMs),
  /** The Raft group that replicates the ledger; null for a single process. */
  group: memberGroup.extend({
    /**
     * Directory of `control-machines.json`, whose machines are members too. It is followed for
     * changes.
     */
    machineListDir: path.optional(),
  }).nullable().default(null),
  /** This site's replicas; null if no other site may take over this ledger's VMs. */
  site: ownSite.nullable().default(null),
});
export type LedgerConfig = z.infer<typeof ledgerConfig>;

/** 4, 7 or 10 sites vote; the rest are spares, at most one per tolerated Byzantine site. */
const siteCounts = [4, 5, 7, 8, 9, 10, 11, 12, 13];

/** Site replica. */
export const siteConfig = z.strictObject({
  ...processFields,
  /** Folder for the replica's log. */
  stateDir: path,
  /** This site's ledger, or null. The site releases a VM only after its ledger has. */
  ledger: ledgerField.nullable().default(null),
  /** Listen address for this site's processes. Only the active replica listens. */
  listen: listener,
  /** The Raft group that replicates this site's votes. One member is enough to start. */
  group: memberGroup,
  /** The group of sites. */
  sites: z.strictObject({
    /** Name of the group, part of every signature. The same at all sites; never reuse one. */
    group: nameField(40, 'europe-1'),
    /** Name of this site. */
    self: siteName,
    /** All sites, in the same order at every site. */
    members: z.array(endpointWith({
      /** The site's other replicas. */
      others: z.array(endpointField).max(6).default([]),
      /** Name of the site. */
      name: siteName,
      /** The site's certificate or public key from when the group started; verifies its votes. */
      publicKeyPath: path,
    })).refine(({ length }) => siteCounts.includes(length),
      '4, 7 or 10 sites that vote, and at most 1, 2 or 3 spare ones'),
    /** Private key for this site's `publicKeyPath`. It stays when certificates are renewed. */
    signingKeyPath: path,
    /** Listen address for the other sites. */
    listen: listener,
    /** Identity from the authority that all sites share. The top-level `tls` is the site's own. */
    tls: tlsField,
    /** The shared authority's list of revoked certificates. */
    revokedPath: path,
  }).refine(({ self, members }) => members.some(({ name }) => name === self),
    { path: ['self'], message: 'the name that this site has in sites.members' }),
});
export type SiteConfig = z.infer<typeof siteConfig>;

/** The part of a site's configuration that is needed to verify the group's signatures. */
export const sitesKnownConfig = z.looseObject({ sites: z.looseObject({
  group: z.string(),
  members: z.array(z.looseObject({ name: siteName, publicKeyPath: path })).min(1),
}) });

/** Volume server: the keys of its gate (native/volume). */
export const volumeGateConfig = z.strictObject({
  version: processFields.version,
  /** Listen address for hosts. */
  listen: listener,
  /** Identity of the volume server. */
  tls: tlsField.extend({
    /** The list of revoked certificates. */
    revokedPath: path.nullish(),
  }),
  /** Address of the ownership ledger, from which revocation lists and permits are fetched. */
  ledger: ledgerField.nullish(),
  /** Folder for the volumes' epochs and permits. It must be on the same disk as the volumes. */
  stateDir: path,
  /** If true, a volume admits no host before its first permit; otherwise it admits any. */
  requirePermits: z.boolean().optional(),
  /** The volumes behind the gate. */
  volumes: z.array(z.strictObject({
    /** Name under which the NBD server exports the volume. */
    name: nameField(40, 'db-data'),
    /** The one VM that uses it. */
    vm: nameField(40, 'db'),
    /** Unix socket of the NBD server. */
    socket: path,
  })),
});

/** Volume server: the keys that its updater needs. */
export const volumeConfig = z.looseObject({
  ledger: ledgerField, tls: tlsField.extend({ revokedPath: path }),
  listen: listener.optional(), volumes: volumeGateConfig.shape.volumes.default([]),
});

const workerHooks = z.record(hookNameField, z.strictObject({
  /** The program's absolute path and its arguments. It runs as the worker's user. */
  command: z.array(z.string().min(1), 'an absolute path and its arguments, e.g. ["/usr/bin/true"]')
    .max(64).refine(([program]) => program?.startsWith('/')),
  /** Time after which it is killed. */
  timeout: durationField(1_000, hookTimeoutMsMax, '1min').default(60_000),
})).default({});

/** Control worker. */
export const controlConfig = z.strictObject({
  ...processFields,
  ...workerFields,
  /** Codec server that lets Temporal's UI show payloads; null turns it off. */
  codec: z.strictObject({
    /** Listen address. */
    listen: listener,
    /** Origins of the UI that may call it. */
    origins: z.array(z.string()).max(16),
  }).nullable().default(null),
  /** This site in the group of sites; null if no other site knows its VMs. */
  site: ownSite.extend({
    /** Name of this site. */
    name: siteName,
  }).nullable().default(null),
  /** The Prometheus server that rollouts ask with `--promql`; null for none. */
  prometheusUrl: textField(/^https?:\/\/[^\s@]+$/,
    'a URL without a password, e.g. http://127.0.0.1:9090').nullable().default(null),
  /** Programs that a recovery plan may run around its boot groups, by name. */
  planHooks: workerHooks,
  /** Programs that `novacron dns add --hook` may choose to write a zone, by name. */
  dnsHooks: workerHooks,
  /** Where the worker archives every drill's report; null leaves them to Temporal's retention. */
  drillReportDir: path.nullable().default(null),
  /** Days for which it keeps them there; a plan's newest ten always stay. Null keeps all. */
  drillReportDays: countField(1, 36_500, 400).nullable().default(400),
  /** Access file of the PostgreSQL database through which workers share their drill reports. */
  databasePath: path.optional(),
  /**
   * Worker deployment version; running migrations stay with theirs. Default: the installed version,
   * and the worker then also runs the earlier releases that workflows still need.
   */
  buildId: textField(/^[A-Za-z0-9._-]{1,64}$/,
    "1 to 64 letters, digits, '.', '_' and '-', in quotes, e.g. \"0.1.0\"").optional(),
});
export type ControlConfig = z.infer<typeof controlConfig>;

/** Returns the settings that only the lab profile allows. */
function productionProblems(config: object): string[] {
  const {
    profile, temporal: server, payloadKeysPath, holdDirectory, faultSocket: faults, leaseTtlMs,
    qemu,
  } = config as Partial<HostConfig & LedgerConfig>;
  if (profile !== 'production') return [];
  return [
    ...(server?.tls === null
      ? ['temporal.tls: null is for the lab; write certPath, keyPath, caPath'] : []),
    ...(payloadKeysPath === null
      ? ['payloadKeysPath: null is for the lab; write the path of the keys'] : []),
    ...(typeof holdDirectory === 'string'
      ? ['holdDirectory: it is for the lab; remove it'] : []),
    ...(typeof faults === 'string' ? ['faultSocket: it is for the lab; remove it'] : []),
    // Guards have this environment, too, and end leases by their clock.
    ...(qemu?.environment['LD_PRELOAD'] === undefined
      ? [] : ['qemu.environment.LD_PRELOAD: it is for the lab; remove it']),
    // A ledger that starts with shorter leases than hosts still hold would give VMs away too early.
    ...(leaseTtlMs !== undefined && leaseTtlMs !== timing.leaseTtlMs
      ? [`leaseTtlMs: another length is for the lab; write ${timing.leaseTtlMs} or leave it out`]
      : []),
  ];
}

/** Reads a YAML or JSON configuration file. `input/invalid` lists every problem at once. */
export function loadConfig<S extends z.ZodType<object>>(
  file: { readonly path: string; readonly schema: S },
): z.infer<S> {
  const config = readConfigFile(file);
  const problems = productionProblems(config);
  if (problems.length === 0) return config;
  throw new CodedError('input/invalid', `${resolve(file.path)}: ${problems.join('; ')}`);
}

/** Returns the path given by `--config FILE` or NOVACRON_CONFIG. Failure: input/invalid. */
export function configPathOf(
  { argv, environment }: {
    readonly argv: readonly string[];
    readonly environment: Readonly<Record<string, string | undefined>>;
  },
): string {
  const flag = argv.indexOf('--config');
  const given = flag >= 0 ? argv[flag + 1] : environment['NOVACRON_CONFIG'];
  if (given !== undefined && given !== '') return given;
  throw new CodedError('input/invalid',
    'no configuration: write --config FILE or set NOVACRON_CONFIG');
}

/** Loads the file of this process, which exits if the file is wrong. */
export const loadServiceConfig = <S extends z.ZodType<object>>(schema: S): z.infer<S> =>
  configOrExit(() => loadConfig({
    path: configPathOf({ argv: process.argv, environment: process.env }), schema }));
