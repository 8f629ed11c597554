/**
 * The configuration files of our processes: their shape, and errors that say which file, which
 * field, what is wrong and what to write. Decides nothing about what the fields do.
 */
import { readFileSync, statSync } from 'node:fs';
import { isIP } from 'node:net';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../contracts/failures.ts';
import { isHostName, isSiteName } from '../contracts/identity.ts';
import { limits, timing } from '../contracts/limits.ts';
import { rdmaChoices } from '../contracts/migration/rdma.ts';
import { temporalTarget } from '../client/temporal/connection.ts';

/** A configuration is written by hand or by the lab; more than this is not one. */
const configBytesMax = 256 * 1024;

const path = z.string().min(1).max(limits.pathLengthMax)
  .refine((text) => !text.includes('\0'), 'a path without zero bytes');
const portRule = 'a port from 0 to 65535';
const port = z.int('a port number').min(0, portRule).max(65_535, portRule);
const ipAddress = z.string().refine((text) => isIP(text) !== 0, 'an IP address, e.g. 198.18.2.11');
const dnsOrIp = z.string().regex(/^[A-Za-z0-9.:_-]{1,253}$/, 'an IP address or a DNS name');
const endpoint = z.strictObject({ address: dnsOrIp, port });
const listener = z.strictObject({ address: ipAddress, port });
/** The ledger, or the members that keep it together, in any order: clients find who decides. */
const ledger = endpoint.extend({ others: z.array(endpoint).max(6).default([]) });
const siteName = z.string().refine(
  isSiteName, "1 to 30 of a-z, 0-9 and '-', starting with a letter");
const bridge = z.string()
  .regex(/^[a-z][a-z0-9._-]{0,14}$/, 'a bridge name of at most 15 characters');
const segment = z.string().regex(/^[a-z][a-z0-9-]{0,19}$/);
const tlsMaterial = z.strictObject({ certPath: path, keyPath: path, caPath: path });

const temporal = temporalTarget.extend({
  /** address:port of the frontend. */
  address: z.string().regex(/^[^\s:]+:\d{1,5}$|^\[[0-9a-fA-F:]+\]:\d{1,5}$/,
    'address:port, e.g. 127.0.0.1:7233'),
});
const logLevel = z.enum(['trace', 'debug', 'info', 'warn', 'error', 'silent']);

/** Fields that every process has. */
const processFields = {
  version: z.literal(1),
  profile: z.enum(['lab', 'production']),
  tls: tlsMaterial,
  revokedPath: path,
  /** Management address for /metrics and /healthz; null switches them off. */
  metrics: listener.nullable(),
  logLevel: logLevel.default('info'),
};

/** Lab only: socket at which fault points are armed (contracts/fault-points.ts). */
const faultSocket = path.nullable().default(null);

/** Host runner. Relative paths are taken from the folder of the file. */
export const hostConfig = z.strictObject({
  ...processFields,
  name: z.string().refine(isHostName, "1 to 30 of a-z, 0-9 and '-', starting with a letter"),
  /** Durable: VM directories, disks, records. */
  stateDir: path,
  /** Sockets and pid files; may vanish at a reboot. */
  runtimeDir: path,
  /** tmpfs where guest RAM files live. */
  memoryDir: path,
  temporal,
  ledger,
  payloadKeysPath: path.nullable(),
  /** Control connections of moves. */
  peer: listener,
  /** Byte lanes of moves. */
  lanes: listener,
  /** Bridge that VM network cards are plugged into; null for hosts without VM traffic. */
  vmBridge: bridge.nullable(),
  segments: z.array(segment).max(64),
  /**
   * One more segment, whose addresses follow their VMs by routes in a kernel table of their own
   * (docs/operations/networking.md). Tables from 253 on are the system's.
   */
  routed: z.strictObject({ segment, bridge, table: z.int().min(1).max(252) })
    .nullable().default(null),
  qemu: z.strictObject({
    command: z.array(z.string().min(1)).min(1).max(64),
    environment: z.record(z.string().regex(/^[A-Z_][A-Z0-9_]*$/), z.string()),
  }),
  qemuImg: z.array(z.string().min(1)).min(1).max(64),
  /** Source images and kernels of new VMs are taken from below these only. */
  imageDirectories: z.array(path).max(16).default(['/var/lib/novacron/images']),
  /** UEFI images for VMs that boot with it. */
  firmware: z.strictObject({ uefiCode: path, uefiVars: path })
    .default({ uefiCode: '/usr/share/OVMF/OVMF_CODE.fd',
      uefiVars: '/usr/share/OVMF/OVMF_VARS.fd' }),
  /** Guard program that ends a VMM at the end of its lease. */
  guardPath: path,
  /** Program that leads VMMs to shared volumes; null for a host without such VMs. */
  volumePath: path.nullable().default(null),
  accelerator: z.enum(['tcg', 'kvm']),
  /**
   * Memory and disks of VMs that left, to compare them with when they come back
   * (docs/guides/wan.md); 0 bytes keeps none. Guests' memory is a secret: it is in them.
   */
  baselines: z.strictObject({
    memoryBytesMax: z.int().min(0).default(limits.baselineMemoryBytesMax),
    diskBytesMax: z.int().min(0).default(limits.baselineDiskBytesMax),
    hoursMax: z.int().min(1).max(24 * 365).default(limits.baselineHoursMax),
  }).prefault({}),
  /** Whether moves leave out what the images of a VM's disks hold (docs/guides/wan.md). */
  baseImages: z.boolean().default(true),
  /** A folder that the hosts of a region share for such images; null: none. */
  regionalCache: z.strictObject({ directory: path, bytesMax: z.int().min(1) })
    .nullable().default(null),
  /** Whether VMs that come are made of pages of their group (docs/guides/wan.md). */
  pageGroups: z.boolean().default(true),
  /**
   * Over which kind of network moves may write memory past the encrypted lanes if they ask for it;
   * null: over none (docs/operations/networking.md).
   */
  rdma: z.enum(rdmaChoices).nullable().default(null),
  /**
   * Kill switches: what moves from this host do without (docs/operations/troubleshooting.md). Each
   * costs time or bytes; what keeps a move exact has none.
   */
  switchedOff: z.array(z.enum([
    'encoding', 'prefixes', 'packed-disks', 'short-lists', 'filler', 'bundles', 'quic',
    'stream-engine', 'renewable-disks', 'list-filler',
  ])).default([]),
  /** Whether this host and others tell each other who is there: by UDP at the port of `peer`. */
  gossip: z.boolean().default(false),
  /** First uid for QEMU processes, one per VM; below 1000 are system users. */
  uidBase: z.int().min(1_000, 'a uid of at least 1000').max(2_000_000_000),
  /** Lab only: a moved VM with a file of its name here waits before its first instruction. */
  holdDirectory: path.nullable().default(null),
  faultSocket,
});
export type HostConfig = z.infer<typeof hostConfig>;

/** The machines that may speak for this site in the group of sites (docs/operations/sites.md). */
const ownSite = z.strictObject({ voices: z.array(endpoint).min(1).max(9) });

/** Machines that keep a log together, the same for each. */
const memberGroup = z.strictObject({
  /** This member among them. A machine that has lost its stateDir may not come back. */
  id: z.int().min(1),
  /** `name` is that in the member's certificate; the port is for members only. */
  members: z.array(endpoint.extend({ id: z.int().min(1), name: z.string().min(1).max(64) }))
    .min(1).max(9),
  /**
   * Who began the group: stays as it is when members come and go. One that is not among them
   * waits until it is taken in (`novacron group members`).
   */
  founders: z.array(z.int().min(1)).min(1).max(7),
  listen: listener,
});

/** Ledger process. */
export const ledgerConfig = z.strictObject({
  ...processFields, stateDir: path, listen: listener,
  /** Length of leases, ms. Hosts learn it with each renewal; a guard believes at most a minute. */
  leaseTtlMs: z.int().min(1_000).max(60_000).default(timing.leaseTtlMs),
  /** The members that keep the ledger together; null where it is alone. */
  group: memberGroup.nullable().default(null),
  /** Null: no other site may take over VMs of this ledger. */
  site: ownSite.nullable().default(null),
});
export type LedgerConfig = z.infer<typeof ledgerConfig>;

/** 4, 7 or 10 vote; more are spare ones, at most one for each that may lie. */
const siteCounts = [4, 5, 7, 8, 9, 10, 11, 12, 13];

/** One machine of those that speak for a site in the group of sites. */
export const siteConfig = z.strictObject({
  ...processFields, stateDir: path,
  /** This site's own: it lets no VM go that this has not let go of. Null: it has none. */
  ledger: ledger.nullable().default(null),
  /** For processes of this site; only the machine that speaks for it listens. */
  listen: listener,
  /** The machines that keep the site's promises together; one is enough to begin with. */
  group: memberGroup,
  sites: z.strictObject({
    /** Under each signature: the same for all sites, and another one for a group begun anew. */
    group: z.string().regex(/^[a-z][a-z0-9-]{0,39}$/),
    /** This site. */
    self: siteName,
    /** In the same order at every site. */
    members: z.array(ledger.extend({
      name: siteName,
      /** Its certificate, or public key, from when the group began: votes are checked with it. */
      publicKeyPath: path,
    })).refine(({ length }) => siteCounts.includes(length),
      '4, 7 or 10 sites that vote, and at most 1, 2 or 3 spare ones'),
    /** The key that belongs to this site's `publicKeyPath`. It outlives certificates. */
    signingKeyPath: path,
    listen: listener,
    /** Of an authority that all sites know; `tls` above is of this site's own. */
    tls: tlsMaterial,
    revokedPath: path,
  }).refine(({ self, members }) => members.some(({ name }) => name === self),
    { path: ['self'], message: 'not in sites.members; write the name that this site has there' }),
});
export type SiteConfig = z.infer<typeof siteConfig>;

/** What anybody needs to know of a group of sites to check what they have signed. */
export const sitesKnownConfig = z.looseObject({ sites: z.looseObject({
  group: z.string(),
  members: z.array(z.looseObject({ name: siteName, publicKeyPath: path })).min(1),
}) });

/** Of a volume server's gate (native/volume) what the program beside it needs. */
export const volumeConfig = z.looseObject({
  version: z.literal(1), ledger, tls: tlsMaterial.extend({ revokedPath: path }),
});

/** Control worker. */
export const controlConfig = z.strictObject({
  ...processFields,
  temporal,
  ledger,
  payloadKeysPath: path.nullable(),
  /** Codec endpoint for Temporal's UI; null switches it off. */
  codec: z.strictObject({ listen: listener, origins: z.array(z.string()).max(16) }).nullable(),
  /** This site in the group of sites; null: no other site hears of its VMs. */
  site: ownSite.extend({ name: siteName }).nullable().default(null),
  /** Worker deployment version; a new one leaves running moves with the old workers. */
  buildId: z.string().regex(/^[A-Za-z0-9._-]{1,64}$/),
  faultSocket,
});
export type ControlConfig = z.infer<typeof controlConfig>;

/** Names of fields that hold paths, resolved against the folder of the file. */
const pathFields = new Set(['stateDir', 'runtimeDir', 'memoryDir', 'certPath', 'keyPath', 'caPath',
  'revokedPath', 'payloadKeysPath', 'guardPath', 'volumePath', 'publicKeyPath', 'signingKeyPath',
  'holdDirectory', 'faultSocket']);

function resolvePaths(value: unknown, folder: string): unknown {
  if (Array.isArray(value)) return value.map((item) => resolvePaths(item, folder));
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([field, inner]) => [field,
    pathFields.has(field) && typeof inner === 'string' && !isAbsolute(inner)
      ? join(folder, inner) : resolvePaths(inner, folder)]));
}

/** Problems as `field: what is wrong; write …`, one a line. */
function describeIssues(error: z.ZodError): string {
  return error.issues.map((issue) => {
    const field = issue.path.length === 0 ? 'the file' : issue.path.join('.');
    if (issue.code === 'unrecognized_keys') {
      return `${field}: unknown field ${issue.keys.join(', ')}; remove it or correct its name`;
    }
    if (issue.code === 'invalid_value') {
      const allowed = issue.values.map((value) => JSON.stringify(value)).join(' or ');
      return `${field}: not one of the allowed values; write ${allowed}`;
    }
    if (issue.code === 'invalid_type') return `${field}: missing or wrong; write ${issue.expected}`;
    return `${field}: ${issue.message}`;
  }).join('; ');
}

/** The checks that single fields can't make; answers problems. */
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

/**
 * Reads and checks a configuration file. `input/invalid` lists every problem at once, each with its
 * field and what to write; production refuses what only the lab may do (no TLS, no payload keys).
 */
export function loadConfig<S extends z.ZodType<object>>(
  { path: file, schema }: { readonly path: string; readonly schema: S },
): z.infer<S> {
  const where = resolve(file);
  let text: string;
  try {
    if (statSync(where).size > configBytesMax) {
      throw new CodedError('input/invalid', `${where}: larger than ${configBytesMax} bytes`);
    }
    text = readFileSync(where, 'utf8');
  } catch (error) {
    if (error instanceof CodedError) throw error;
    throw new CodedError('input/invalid',
      `${where}: can't be read (${(error as NodeJS.ErrnoException).code ?? 'unknown'})`, error);
  }
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw new CodedError('input/invalid', `${where}: not JSON: ${(error as Error).message}`, error);
  }
  const parsed = schema.safeParse(resolvePaths(value, dirname(where)));
  if (!parsed.success) {
    throw new CodedError('input/invalid', `${where}: ${describeIssues(parsed.error)}`);
  }
  const problems = productionProblems(parsed.data);
  if (problems.length > 0) {
    throw new CodedError('input/invalid', `${where}: ${problems.join('; ')}`);
  }
  return parsed.data;
}

/**
 * Path of the configuration from `--config FILE` or NOVACRON_CONFIG. `input/invalid` tells both.
 */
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
