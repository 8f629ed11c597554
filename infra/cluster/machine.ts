/** A machine set up by `novacron init` or `join`: its directories, ports and recorded choices. */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import { clusterSettings, endpointAddress } from '../../lib/rpc/authority-wire.ts';
import type { EndpointAddress } from '../../lib/rpc/authority-wire.ts';

export const ports = {
  ledger: 7400, peer: 7410, lanes: 7411, temporalFront: 7430, authority: 7440,
  web: 7443, webTemporalUi: 7444,
  // These are for other control machines.
  ledgerGroup: 7420, temporalRelay: 7431, postgresql: 7460, patroni: 7461,
  etcd: 7462, etcdPeers: 7463,
  // These listen on loopback.
  temporal: 7233, temporalUi: 8233, hostMetrics: 9464, ledgerMetrics: 9465, controlMetrics: 9466,
  api: 7480, apiMetrics: 9467,
} as const;

/** Created when the operator names no bridge; novacron-bridge.service has the same name. */
export const defaultBridge = 'novacron0';

/** A socket path has at most 107 bytes, and those of a VM with the longest name add 68. */
const dirBytesMax = 39;

export const addressText = ({ address, port }: EndpointAddress): string =>
  `${address.includes(':') ? `[${address}]` : address}:${port}`;

export const apiUrl = `http://127.0.0.1:${ports.api}`;
export const loopbackUiUrl = `http://127.0.0.1:${ports.temporalUi}`;

export interface Layout {
  /** The `--dir` option; null for the system's directories, which the units expect. */
  readonly dir: string | null;
  readonly etc: string;
  readonly run: string;
  readonly logs: string;
  readonly memory: string;
  readonly state: (
    part: 'host' | 'ledger' | 'temporal' | 'authority' | 'control' | 'api' | 'database') => string;
}

export function layoutOf(dir: string | null): Layout {
  if (dir === null) {
    return {
      dir, etc: '/etc/novacron', run: '/run/novacron', logs: '/var/log/novacron',
      memory: '/dev/shm/novacron',
      state: (part) => (part === 'host' ? '/var/lib/novacron' : `/var/lib/novacron-${part}`),
    };
  }
  if (Buffer.byteLength(dir) > dirBytesMax) {
    throw new CodedError('input/invalid',
      `--dir ${dir}: use a path of at most ${dirBytesMax} bytes, because it holds unix sockets`);
  }
  return {
    dir, etc: join(dir, 'etc'), run: join(dir, 'run'), logs: join(dir, 'log'),
    memory: `/dev/shm/novacron-${createHash('sha256').update(dir).digest('hex').slice(0, 8)}`,
    state: (part) => join(dir, part),
  };
}

/** Choices for the host runner. Each has a flag and a detected default. */
const hostChoices = z.object({
  name: z.string(), address: z.string(), bridge: z.string(), images: z.string(),
  memoryDir: z.string(), accelerator: z.enum(['kvm', 'tcg']), uidBase: z.int(),
  systemd: z.boolean(), edge: z.boolean().default(false),
  /** Whether the default `memoryDir` gets a tmpfs. It has no flag, and upgraded hosts lack it. */
  mountsMemory: z.boolean().optional(),
});
export type HostChoices = z.infer<typeof hostChoices>;

/** Choices that only control machines have. The first makes them, and the others take them. */
const founderChoices = z.object({
  /** An existing Temporal; null for the embedded one. */
  temporal: z.string().nullable(),
  temporalNamespace: z.string(),
  /** Whether hosts reach Temporal through this machine's mutual TLS front. */
  hasFront: z.boolean(),
  certificateLifeMs: z.number(),
  /** Whether the machine runs the API server. */
  api: z.boolean().default(false),
  /** Whether it runs PostgreSQL, Patroni and etcd. */
  database: z.boolean().default(false),
});
export type FounderChoices = z.infer<typeof founderChoices>;

/** `machine.json`. A repeated run reads it, and recreates from it whatever is missing. */
export const machineRecord = z.object({
  version: z.literal(1), host: hostChoices, founder: founderChoices.nullable(),
  cluster: clusterSettings, authority: endpointAddress,
});
export type MachineRecord = z.infer<typeof machineRecord>;
export type Machine = MachineRecord & { readonly layout: Layout };

export const configPath = ({ etc }: Pick<Layout, 'etc'>, name: string): string =>
  join(etc, `${name}.json`);

/** Exists from the first change of a restore or an adoption until it is complete. */
export const restorePath = (layout: Layout): string => configPath(layout, 'restore');

/** A half-restored machine must neither become an empty cluster nor be backed up. */
export function requireNoOpenRestore(layout: Layout): void {
  if (!existsSync(restorePath(layout))) return;
  throw new CodedError('input/invalid', '`novacron init --restore` or `--adopt` was interrupted '
    + `here; repeat that command, which ${restorePath(layout)} names`);
}

/** Exists from the first change of `novacron control promote` until it is complete. */
export const promotionPath = (layout: Layout): string => configPath(layout, 'promotion');
export const isPromotionOpen = (layout: Layout): boolean => existsSync(promotionPath(layout));

/** Returns null if the machine is not set up. Throws if it was set up by hand. */
export function readMachine(layout: Layout): Machine | null {
  const path = configPath(layout, 'machine');
  if (!existsSync(path)) {
    const manual = ['host', 'ledger', 'control', 'operator'].map((name) => configPath(layout, name))
      .find((file) => existsSync(file));
    if (manual === undefined) return null;
    throw new CodedError('input/invalid', `${manual} exists, so this machine was set up by hand; `
      + 'keep managing it that way, or use --dir for a separate set-up');
  }
  return { ...readConfigFile({ path, schema: machineRecord }), layout };
}
