/**
 * The configuration files that `init` and `join` generate. An existing file is never overwritten.
 * Each service has its credentials in a directory of its own, because each runs as another user.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { TemporalTarget } from '../../client/temporal/target.ts';
import type { Identity } from '../../contracts/identity.ts';
import { databaseRunDir } from '../../contracts/status/database-health.ts';
import { publicFileMode, secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { identityFileStem } from '../../lib/pki/certificates.ts';
import type { TlsMaterial } from '../../lib/pki/certificates.ts';
import { apiIdentity } from '../../lib/pki/logins.ts';
import type {
  ClusterSettings, EndpointAddress, SharedFiles,
} from '../../lib/rpc/authority-wire.ts';
import { findProgram } from './detect.ts';
import { apiUrl, configPath, loopbackUiUrl, ports } from './machine.ts';
import type { FounderChoices, Layout, Machine } from './machine.ts';
import {
  controlSettings, hostSettings, ledgerSettings, temporalSettings,
} from './process-configs.ts';
import type { ClientKeys } from './process-configs.ts';
import { writeRecord } from './upgrade/record.ts';

export const founderRoles =
  ['ledger', 'control', 'temporal', 'operator', 'host', 'api', 'web'] as const;
export type MachineRole = (typeof founderRoles)[number];

const loopback = (port: number): EndpointAddress => ({ address: '127.0.0.1', port });

export { addressText } from './machine.ts';

export const parseAddress = (text: string): EndpointAddress => ({
  address: text.replace(/:\d+$/, '').replace(/^\[|\]$/g, ''),
  port: Number(text.slice(text.lastIndexOf(':') + 1)),
});

/** The runner's unit may write only to `tls`. The API server holds the page's certificate. */
export const credentialsDir = ({ etc }: Layout, role: MachineRole | 'database'): string =>
  join(etc, role === 'host' ? 'tls' : role === 'web' ? 'api' : role);

interface Holder {
  readonly role: MachineRole;
  readonly name: string;
}

/** The API server acts as an operator, under a name of its own. */
export const identityOf = ({ role, name }: Holder): Identity =>
  (role === 'api' ? apiIdentity : { role, name });

export function materialOf(layout: Layout, holder: Holder): TlsMaterial {
  const dir = credentialsDir(layout, holder.role);
  const stem = join(dir, identityFileStem(identityOf(holder)));
  return { certPath: `${stem}.pem`, keyPath: `${stem}-key.pem`, caPath: join(dir, 'ca.pem') };
}

export async function writeIfMissing(path: string, data: string, mode: number): Promise<void> {
  if (!existsSync(path)) await writeFileAtomically({ path, data, mode });
}

export const writeConfig = (layout: Layout, name: string, config: object): Promise<void> =>
  writeIfMissing(configPath(layout, name),
    `${JSON.stringify({ version: 1, ...config }, null, 2)}\n`, publicFileMode);

export async function writeSharedFiles(dir: string, files: SharedFiles): Promise<void> {
  for (const [name, data] of Object.entries(files)) {
    await writeIfMissing(join(dir, name), data, secretFileMode);
  }
}

/** Uses the Temporal credentials in `dir` if there are any, else the process's own certificate. */
export function temporalTargetOf(
  temporal: ClusterSettings['temporal'], dir: string, own: TlsMaterial,
): TemporalTarget {
  const file = (name: keyof SharedFiles): string | undefined =>
    (existsSync(join(dir, name)) ? join(dir, name) : undefined);
  const [certPath, apiKeyPath] = [file('temporal-client.pem'), file('temporal-api-key')];
  const caPath = file('temporal-ca.pem');
  if (certPath === undefined && apiKeyPath === undefined) {
    return { ...temporal, tls: { ...own, caPath: caPath ?? own.caPath, serverName: null } };
  }
  const keyPath = file('temporal-client-key.pem');
  return { ...temporal, apiKeyPath, tls: { certPath, keyPath, caPath, serverName: null } };
}

/** Keys of every process that talks to both Temporal and the ledger. */
function clientKeys({ layout, host, cluster }: Machine, role: MachineRole): ClientKeys {
  const [dir, tls] = [credentialsDir(layout, role), materialOf(layout, { role, name: host.name })];
  return {
    temporal: temporalTargetOf(cluster.temporal, dir, tls), ledger: cluster.ledger, tls,
    payloadKeysPath: join(dir, 'payload-keys.json'),
  };
}

/** Writes the files that every host has. */
export async function writeHostConfigs(machine: Machine): Promise<void> {
  const { layout, founder, authority } = machine;
  const { name, address, bridge, images, memoryDir, accelerator, uidBase, edge } = machine.host;
  const command = (program: string): string[] => [findProgram(program) ?? program];
  // A new machine has nothing to upgrade.
  if (!existsSync(configPath(layout, 'host'))) await writeRecord(layout, null);
  await writeConfig(layout, 'host', hostSettings({
    name, ...clientKeys(machine, 'host'),
    revokedPath: join(credentialsDir(layout, 'host'), 'revoked.json'),
    stateDir: layout.state('host'), runtimeDir: layout.run, memoryDir, images,
    peer: { address, port: ports.peer }, lanes: { address, port: ports.lanes },
    bridge, segment: 'default', accelerator, uidBase, edge,
    qemu: { command: command('qemu-system-x86_64') }, qemuImg: command('qemu-img'),
    metrics: loopback(ports.hostMetrics),
  }));
  await writeConfig(layout, 'renewal', {
    authority,
    certificates: rolesOf(founder).map((role) => materialOf(layout, { role, name })),
  });
}

/** The roles for which a machine holds a certificate. */
export const rolesOf = (founder: FounderChoices | null): readonly MachineRole[] => (founder === null
  ? ['host'] : founderRoles.filter((role) =>
    (role !== 'temporal' || founder.hasFront) && (founder.api || !['api', 'web'].includes(role))));

export const databasePathOf = (layout: Layout): string =>
  join(layout.state('temporal'), 'temporal.db');

export const accessPathOf = (layout: Layout, client: 'api' | 'control'): string =>
  join(credentialsDir(layout, client), 'database-access.json');

/** The keys that connect each service to the database; without one their values are undefined. */
export function databaseKeys({ layout, founder }: Machine): Record<string, object> {
  const ifUsed = <Value>(value: Value) => (founder?.database ? value : undefined);
  return {
    api: { databasePath: ifUsed(accessPathOf(layout, 'api')) },
    control: { databasePath: ifUsed(accessPathOf(layout, 'control')) },
    temporal: { postgresql: ifUsed({
      socketDir: databaseRunDir, port: ports.postgresql, relayPort: ports.temporalRelay,
      machineListDir: layout.etc,
    }) },
  };
}

/** Writes the files of a control machine. `temporalPath` selects Temporal's development server. */
export async function writeFounderConfigs(
  machine: Machine, founder: FounderChoices, temporalPath: string | null,
): Promise<void> {
  const { layout, cluster, authority, host: { name, address } } = machine;
  const dir = layout.state('authority');
  // The authority's own list, so a revocation applies here even while the ledger is down.
  const revokedPath = join(dir, 'revoked.json');
  const { certificateLifeMs } = founder;
  const writeWithDatabase = (file: string, config: object): Promise<void> =>
    writeConfig(layout, file, { ...config, ...databaseKeys(machine)[file] });
  await writeConfig(layout, 'authority', {
    dir, listen: authority, certificateLifeMs,
    cluster: { ...cluster, vmBridge: machine.host.bridge },
  });
  await writeConfig(layout, 'ledger', ledgerSettings({
    stateDir: layout.state('ledger'), revokedPath,
    listen: { address, port: ports.ledger }, tls: materialOf(layout, { role: 'ledger', name }),
    metrics: loopback(ports.ledgerMetrics),
  }));
  await writeWithDatabase('control', controlSettings({
    ...clientKeys(machine, 'control'), revokedPath, metrics: loopback(ports.controlMetrics),
    stateDir: layout.state('control'),
  }));
  const front = {
    listen: { address, port: ports.temporalFront }, revokedPath,
    tls: materialOf(layout, { role: 'temporal', name }),
  };
  if (founder.temporal === null) {
    await writeWithDatabase('temporal', temporalSettings({
      temporalPath, databasePath: databasePathOf(layout), namespace: cluster.temporal.namespace,
      port: ports.temporal, uiPort: ports.temporalUi, front,
    }));
  } else if (founder.hasFront) {
    await writeConfig(layout, 'temporal-front', {
      ...front, behind: parseAddress(founder.temporal), behindIsPlain: true, ledger: cluster.ledger,
    });
  }
  const operator = clientKeys(machine, 'operator');
  const uiUrl = founder.temporal === null ? loopbackUiUrl : null;
  await writeConfig(layout, 'operator', {
    ...operator, temporal: { ...operator.temporal, uiUrl }, revokedPath, certificatesDir: dir,
    authority, hosts: { [name]: {
      localSocket: join(layout.run, 'host.sock'), imageDirectories: [machine.host.images] } },
    ...(founder.api && { api: { url: apiUrl } }),
  });
  if (!founder.api) return;
  const own = clientKeys(machine, 'api');
  await writeConfig(layout, 'api-operator',
    { ...own, temporal: { ...own.temporal, uiUrl }, revokedPath, authority });
  await writeWithDatabase('api', {
    operatorConfigPath: configPath(layout, 'api-operator'), stateDir: layout.state('api'),
    listen: loopback(ports.api), metrics: loopback(ports.apiMetrics),
  });
}
