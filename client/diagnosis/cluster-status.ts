/** The state of a whole cluster, for `novacron status`. Each part is asked independently. */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { connect } from 'node:net';
import { dirname, join } from 'node:path';
import type { Client } from '@temporalio/client';
import { hearHostsType } from '../../contracts/gossip-view.ts';
import { controlDeployment, hearHostsId, requestId } from '../../contracts/identity.ts';
import type { MigrationId } from '../../contracts/identity.ts';
import type { Incident } from '../../contracts/health/incident.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { HeldVm } from '../../contracts/ledger/restore.ts';
import type { HostView, Ledger, VmSummary } from '../../contracts/ownership.ts';
import type { PoolView } from '../../contracts/pools/view.ts';
import type { ReplicationStatus } from '../../contracts/recovery/protection.ts';
import type { BackupNote } from '../../contracts/status/cluster-backup.ts';
import { controlPlaneStatus } from '../../contracts/status/control-plane.ts';
import type { ControlPlaneStatus } from '../../contracts/status/control-plane.ts';
import { placesOf } from '../../lib/control-plane/machine-list.ts';
import { firstToWork, placeOfUrl } from '../../lib/control-plane/reach.ts';
import { endpointIdentity } from '../../lib/pki/authority-endpoint.ts';
import { readAuthorityExpiries, type AuthorityExpiry } from '../../lib/pki/authority-expiry.ts';
import { listCertificates, readCertificate } from '../../lib/pki/certificates.ts';
import type { IssuedCertificate } from '../../lib/pki/certificates.ts';
import { isLogin } from '../../lib/pki/logins.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import type { EndpointAddress } from '../../lib/rpc/authority-wire.ts';
import { failureOfError } from '../failure-of-error.ts';
import { readIncidents } from '../incidents/records.ts';
import { openLedger } from '../ledger/client.ts';
import { listedMachines } from '../ledger/listed-machines.ts';
import type { OperatorConfig } from '../operator-config.ts';
import { readBackupNote } from '../host-status/backup-copies.ts';
import { readReplication } from '../host-status/replication.ts';
import { readPoolViews } from '../pools/records.ts';
import { throughColdStart } from '../serverless/cold-start.ts';
import { connectTemporal, hasOtherFronts, pingTemporal } from '../temporal/connection.ts';
import { describeDeployment } from '../temporal/deployment.ts';
import { viewMigration } from '../temporal/migration.ts';
import { runProbe } from '../temporal/runs.ts';
import { scheduleProblems, type ScheduleProblem } from './schedule-problems.ts';
import { readStranded, withPointAges, type StrandedVm } from './stranded.ts';

const connectMsMax = 3_000;
/** A control worker responds in milliseconds unless it is starting. */
const workerMsMax = 8_000;

export interface PartStatus {
  readonly name: 'temporal' | 'ledger' | 'control' | 'authority';
  readonly address: string | null;
  /** Null if the part works. */
  readonly problem: string | null;
}

export interface RunningMigration {
  readonly migration: MigrationId;
  readonly vm: string;
  readonly source: string | null;
  readonly target: string | null;
  /** Both null if no control worker responds. */
  readonly phase: string | null;
  readonly percent: number | null;
}

export interface ClusterStatus {
  readonly parts: readonly PartStatus[];
  /** These three are null while the ledger is down. */
  readonly hosts: readonly HostView[] | null;
  readonly vms: readonly VmSummary[] | null;
  readonly migrations: readonly RunningMigration[] | null;
  /** One row for each protected VM. */
  readonly replication?: readonly ReplicationStatus[];
  readonly stranded?: readonly StrandedVm[];
  /** Null if no host that was asked knows of a cluster backup. */
  readonly backup?: BackupNote | null;
  /** Null if the schedules could not be read. */
  readonly scheduleProblems?: readonly ScheduleProblem[] | null;
  readonly incidents?: readonly Incident[];
  readonly pools?: readonly PoolView[];
  /** VMs that a restored ledger holds. */
  readonly held?: readonly HeldVm[];
  /** Null unless the ledger answers and lists control machines. */
  readonly controlPlane?: ControlPlaneStatus | null;
  /** Earliest expiry first. */
  readonly certificates: readonly IssuedCertificate[];
  readonly authorityExpiries?: readonly AuthorityExpiry[];
}

const problemOf = (check: Promise<unknown>): Promise<string | null> =>
  check.then(() => null, (error: unknown) => {
    const { detail, message, code } = failureOfError(error);
    return code === 'certificate/revoked' ? `${message}: ${detail}` : detail || message;
  });

async function probePort(host: string, port: number): Promise<void> {
  const socket = connect({ host, port, timeout: connectMsMax });
  socket.once('timeout', () => socket.destroy(new Error(`no response in ${connectMsMax} ms`)));
  await once(socket, 'connect').finally(() => socket.destroy());
}

/** Any control machine's will do. */
function probeAuthority(authority: EndpointAddress, caPath: string): Promise<unknown> {
  const places = placesOf(dirname(caPath), authority) ?? [authority];
  return firstToWork(places, ({ address, port }) => probePort(address, port));
}

async function openTemporal({ temporal, payloadKeysPath }: OperatorConfig): Promise<Client> {
  // This names a closed port more plainly than gRPC does.
  const { address, port } = placeOfUrl(new URL(`tcp://${temporal.address}`));
  if (!hasOtherFronts(temporal)) await probePort(address, port);
  // Connecting would wait ten seconds for a frozen server.
  await pingTemporal(temporal, connectMsMax);
  return connectTemporal(temporal, payloadKeysPath);
}

/** Whether a worker of the build that gets new workflows reports to the ledger. */
async function hasCurrentWorker(client: Client, ledger: Promise<Ledger>): Promise<boolean> {
  const builds = await (await ledger).readReports('worker') ?? [];
  if (builds.length === 0) return false;
  const { current } = await client.withDeadline(Date.now() + connectMsMax,
    () => describeDeployment(client, controlDeployment));
  return builds.some((build) => build === current);
}

/**
 * Serverless and older workers do not report, and Temporal lists a worker for minutes after it has
 * died. So without a report, this runs an empty workflow.
 */
async function checkControl(client: Client, ledger: Promise<Ledger>): Promise<void> {
  if (await hasCurrentWorker(client, ledger).catch(() => false)) return;
  const request = requestId(randomUUID());
  const probe = (): Promise<unknown> =>
    client.withAbortSignal(AbortSignal.timeout(workerMsMax + connectMsMax), () => runProbe(client, {
      type: hearHostsType, input: { version: 1, request, hosts: [] },
      workflowId: hearHostsId(request), workflowExecutionTimeout: workerMsMax,
      staticSummary: 'status check',
    }));
  await throughColdStart(client, probe, () => true).catch((cause: unknown) => {
    throw new Error(`no control worker ran a workflow within ${workerMsMax / 1_000} s`, { cause });
  });
}

async function connectToLedger(
  { ledger, tls, revokedPath }: OperatorConfig,
): Promise<Ledger & LedgerKeeping> {
  const revoked = openRevocationList({ path: revokedPath, caPath: tls.caPath });
  return openLedger({ ...ledger, tls, revoked });
}

async function readControlPlane(
  ledger: Ledger & LedgerKeeping,
): Promise<ControlPlaneStatus | null> {
  const list = await listedMachines(ledger);
  return list && controlPlaneStatus(list, await ledger.readGroup(), await ledger.listHosts());
}

type Inventory =
  Pick<ClusterStatus, 'hosts' | 'vms' | 'migrations' | 'replication' | 'scheduleProblems'>;
const unknownInventory: Inventory =
  { hosts: null, vms: null, migrations: null, replication: [], scheduleProblems: null };

/** `working` gives Temporal's client if workflows can run. */
async function readInventory(ledger: Ledger, working: Promise<Client | null>): Promise<Inventory> {
  const [hosts, entries] =
    await Promise.all([ledger.listHosts(), ledger.listVms({ form: 'summary' })]);
  const vms = entries.filter(({ phase }) => phase !== 'absent');
  const client = await working;
  const [migrations, problems = null] = await Promise.all([runningMigrations(vms, client),
    client?.withDeadline(Date.now() + workerMsMax, () => scheduleProblems(client, vms))
      .catch(() => null)]);
  // Last, so that the reports do not age during the waits for Temporal.
  const sources = { ledger: async () => ledger, temporal: async () => client };
  const replication = await readReplication(sources, vms);
  return { hosts, vms, migrations, replication, scheduleProblems: problems };
}

/**
 * The operator's own certificate and, on the authority's machine, the newest one of every other
 * identity that is not revoked. Logins are left out, because they are meant to expire.
 */
export async function readCertificates(
  { tls, certificatesDir: dir }: Pick<OperatorConfig, 'tls' | 'certificatesDir'>,
): Promise<readonly IssuedCertificate[]> {
  const own = await readCertificate(tls.certPath);
  if (dir === undefined || !existsSync(join(dir, 'revoked.json'))) {
    return isLogin(own.identity) ? [] : [own];
  }
  const revoked = openRevocationList({ path: join(dir, 'revoked.json'), caPath: tls.caPath });
  const nameOf = ({ role, name }: IssuedCertificate['identity']): string => `${role}/${name}`;
  const newest = new Map([...await listCertificates(dir), own]
    .map((one) => [nameOf(one.identity), one]));
  // The endpoint replaces its own certificate whenever it runs.
  newest.delete(nameOf(endpointIdentity));
  return [...newest.values()]
    .filter(({ serial, identity }) => !revoked.isRevoked(serial) && !isLogin(identity))
    .toSorted((a, b) => a.notAfterMs - b.notAfterMs);
}

const runningMigrations = (
  vms: readonly VmSummary[], client: Client | null,
): Promise<RunningMigration[]> => Promise.all(vms.flatMap(
  ({ vm, migration, phase, owner, previous, target }) => (migration === null || phase === 'owned'
    ? [] : [{ vm, migration, source: previous ?? owner, target: target ?? owner }]),
).map(async (row) => {
  const view = await client?.withDeadline(Date.now() + workerMsMax,
    () => viewMigration(client, row.migration)).catch(() => undefined);
  return { ...row, phase: view?.status.phase ?? null, percent: view?.status.percent ?? null };
}));

/** Reports a part that is down in `parts`; throws only if the operator's own files are wrong. */
export async function readClusterStatus(config: OperatorConfig): Promise<ClusterStatus> {
  const certificates = await readCertificates(config);
  const { authority } = config;
  const toTemporal = openTemporal(config);
  const toLedger = connectToLedger(config);
  const controlProblem = toTemporal.then(
    (client) => problemOf(checkControl(client, toLedger)), () => 'unknown while Temporal is down');
  const working = controlProblem.then((problem) => (problem === null ? toTemporal : null));
  const inventory = toLedger.then((opened) => readInventory(opened, working));
  const toNote = toLedger.then((opened) => opened.listHosts())
    .then((hosts) => readBackupNote(config, hosts), () => null);
  // A ledger of 0.2.0 holds nothing, and one that is down shows in its own row.
  const toHeld = toLedger.then(async (opened) => (await opened.reconcile()).held).catch(() => []);
  const toStranded = toLedger.then((opened) => readStranded(
    { ledger: opened, payloadKeysPath: config.payloadKeysPath }, Date.now())).catch(() => []);
  const [temporal, ledger, control, backup, held, controlPlane, endpoint] = await Promise.all([
    problemOf(toTemporal), problemOf(inventory), controlProblem, toNote, toHeld,
    toLedger.then(readControlPlane).catch(() => null),
    authority === undefined ? null : problemOf(probeAuthority(authority, config.tls.caPath)),
  ]);
  const stranded = await toStranded;
  const incidents = await toLedger.then((opened) => readIncidents(opened, true)).catch(() => []);
  const pools = await toLedger.then((opened) => readPoolViews(opened, Date.now())).catch(() => []);
  await Promise.allSettled([
    toTemporal.then(({ connection }) => connection.close()), toLedger.then((one) => one.close())]);
  const at = ({ address, port }: { address: string; port: number }): string => `${address}:${port}`;
  const parts: PartStatus[] = [
    { name: 'temporal', address: config.temporal.address, problem: temporal },
    { name: 'ledger', address: at(config.ledger), problem: ledger },
    { name: 'control', address: null, problem: control },
  ];
  if (authority) parts.push({ name: 'authority', address: at(authority), problem: endpoint });
  const { replication = [], ...known } = await inventory.catch(() => unknownInventory);
  return {
    parts, certificates, backup, held, controlPlane, stranded, incidents, pools, ...known,
    replication: withPointAges(replication, stranded),
    authorityExpiries: readAuthorityExpiries(config.tls, config.certificatesDir),
  };
}
