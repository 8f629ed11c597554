/**
 * The host runner: `node runners/host/main.ts --config FILE`, one per host, run as root in the
 * host's network namespace. It only wires the parts. It first opens its local socket and boots the
 * VMs that need no ledger; then it joins the ledger, adopts the other VMs, polls the host's task
 * queue and logs "ready". SIGTERM stops it; the VMs keep running.
 */
import { createPrivateKey, createPublicKey } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from '@temporalio/worker';
import type { Logger } from 'pino';
import type { Registry } from 'prom-client';
import { z } from 'zod';
import { codedActivities, heartbeating } from '../../activities/coded-activity.ts';
import { createHostActivities } from '../../activities/host-activities.ts';
import type { HostOperations } from '../../activities/host-operations.ts';
import { createReplicationActivities } from '../../activities/replication-activities.ts';
import { verificationReport } from '../../contracts/migration/verification.ts';
import { CodedError } from '../../contracts/failures.ts';
import {
  hostName, hostTaskQueue, parseMigrationId, vmName, type MigrationId, type VmName,
} from '../../contracts/identity.ts';
import { edgeTiming } from '../../contracts/edge/host.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import { timing } from '../../contracts/limits.ts';
import type { Ledger, LedgerEvent } from '../../contracts/ownership.ts';
import { switchedOffBy } from '../../contracts/rollout/flags.ts';
import { followRevocations } from '../../client/ledger/revocation-feed.ts';
import { openRevocationList, type RevocationList } from '../../lib/pki/revocation.ts';
import { checkTemporal, workerDataConverter } from '../../client/temporal/connection.ts';
import { readSubordinateRanges, uidRangeProblem, vmUidCount } from '../../lib/uid-range.ts';
import { registerCertificateMetrics } from '../certificate-metrics.ts';
import { configPathOf, hostConfig, loadConfig, type HostConfig } from '../config.ts';
import { openMemoryEngine } from '../data-plane/memory-engine.ts';
import { EdgeProfile } from '../edge/edge-profile.ts';
import { imageServer } from '../edge/image-transfer.ts';
import { edgeConnection } from '../edge/ledger-link.ts';
import { FaultPoints } from '../fault-injection/fault-points.ts';
import { openFaultPoints } from '../fault-injection/fault-points-server.ts';
import { AddressRoutes } from '../gates/address-routes.ts';
import { NicGate } from '../gates/nic-gate.ts';
import { volumeRaiser } from '../gates/volume-gate.ts';
import { signDeclined, signTransferRecord } from '../ownership/signing.ts';
import { raiseThisProcess } from '../cpu-priority.ts';
import { readChecked, writeDurably } from '../hypervisor/durable-file.ts';
import { Hypervisor } from '../hypervisor/hypervisor.ts';
import { probeQemu, type QemuBinary } from '../hypervisor/qemu-binary.ts';
import { QemuOffer } from '../hypervisor/qemu-offer.ts';
import { tapPrefix } from '../hypervisor/tap.ts';
import type { VolumeLinkConfig } from '../hypervisor/disk/volume-links.ts';
import { connectLedger } from '../../client/ledger/client.ts';
import { checkHealth, createLogger, createMetrics, serveTelemetry } from '../telemetry.ts';
import { segmentPorts, sharedNetworks } from '../segments.ts';
import { installTemporalRuntime } from '../temporal-runtime.ts';
import { WorkerConnection } from '../worker-connection.ts';
import { BaseImages } from './baselines/base-images.ts';
import { BaselineStore } from './baselines/baseline-store.ts';
import { RegionalCache } from './baselines/regional-cache.ts';
import { bootFileServer } from './incoming/boot-file-transfer.ts';
import { CrossSiteSteps } from './incoming/cross-site-steps.ts';
import type { HostContext } from './host-context.ts';
import { gatherFacts } from './host-facts.ts';
import { HostFunctions } from './functions/host-functions.ts';
import { HostGossip } from './gossip/host-gossip.ts';
import { HostRunner } from './host-runner.ts';
import { countedMigrations, registerHostMetrics } from './host-metrics.ts';
import {
  boottimeMs, callGuard, LeaseKeeper, type LeaseKeeperOptions,
} from './fencing/lease-keeper.ts';
import { serveLocalApi } from './local-api.ts';
import {
  nowMs, servePeerLinks, type PeerGreeter, type SidePeers,
} from './migration/peer-link.ts';
import { offlineProtocol } from './offline/file-link.ts';
import { operationsWithFaultPoints } from './fault-injection/ports-with-fault-points.ts';
import type { MigrationNote } from './migration/ports.ts';
import { createGuestActivities } from './cloud/guest-steps.ts';
import { HostGates, type HostGatesOptions } from './fencing/vm-gates.ts';
import { HostReplication } from './replication/host-replication.ts';
import { registerReplicationMetrics } from './replication/replication-metrics.ts';
import { startRolloutActivities } from './rollout/activities.ts';
import { launchChosenBuild } from './rollout/runner-builds.ts';
import { SettingsStore } from './rollout/settings-store.ts';
import { restoreActivities } from './restore/restore-activities.ts';
import { MemoryAdmission } from './vm/memory-admission.ts';

/** Activities that are asked to end get this long; sessions do not need it, they are re-joined. */
const drainMs = 2_000;
const joinRetryMs = 500;
/** EX_CONFIG; the systemd unit does not restart the runner after it. */
const removedExitCode = 78;

const noteShape = z.strictObject({
  version: z.literal(1),
  migration: z.string().refine((text) => parseMigrationId(text) !== null)
    .transform((text) => text as MigrationId),
  side: z.enum(['source', 'target']),
  epoch: z.int(),
  peer: z.string().transform((text) => hostName(text)),
  stage: z.enum(['open', 'quiescing', 'handed-over', 'declining', 'damaged']),
  exactness: verificationReport.optional(),
  lanes: z.strictObject({
    address: z.string(), port: z.int(), count: z.int(), bandwidthBytesPerSecond: z.number(),
  }).optional(),
});

interface Stores {
  readonly note: (vm: VmName, note: MigrationNote | null) => Promise<void>;
  readonly readNote: (vm: VmName) => Promise<MigrationNote | null>;
  readonly gatePath: (vm: VmName) => string;
  readonly noteEnded: HostContext['noteEnded'];
  readonly wasEnded: HostContext['wasEnded'];
}

const endedShape = z.strictObject({ version: z.literal(1) });

async function openStores(config: HostConfig): Promise<Stores> {
  const notes = join(config.stateDir, 'moves');
  const gates = join(config.stateDir, 'gates');
  const ended = join(config.stateDir, 'ended');
  for (const directory of [notes, gates, ended]) {
    await mkdir(directory, { recursive: true, mode: 0o700 });
  }
  const notePath = (vm: VmName): string => join(notes, `${vm}.json`);
  const endedPath = (vm: VmName): string => join(ended, `${vm}.json`);
  return {
    note: async (vm, note) => {
      if (note === null) await rm(notePath(vm), { force: true });
      else await writeDurably(notePath(vm), `${JSON.stringify(note)}\n`);
    },
    readNote: (vm) => readChecked(notePath(vm), noteShape),
    gatePath: (vm) => join(gates, `${vm}.json`),
    noteEnded: async (vm, isEnded) => {
      if (isEnded) await writeDurably(endedPath(vm), '{"version":1}\n');
      else await rm(endedPath(vm), { force: true });
    },
    wasEnded: async (vm) => (await readChecked(endedPath(vm), endedShape)) !== null,
  };
}

type Witness = Pick<LeaseKeeperOptions, 'witnessEndsAtMs'>;

/** Opens leases and gates together, because a renewed lease keeps the NIC gates open. */
async function openGates(
  parts: Pick<HostGatesOptions, 'epochPath' | 'log' | 'raiseVolume' | 'routes'>
    & Pick<HostContext, 'ledger' | 'hypervisor'> & Witness,
): Promise<{ readonly leases: LeaseKeeper; readonly gates: HostGates }> {
  const leases = new LeaseKeeper({
    ...parts, callGuard, boottimeMs,
    sleep: async (ms) => { await sleep(ms); },
    admitNics: (vm, leaseMs) => gates.admit(vm, leaseMs),
  });
  const gates = new HostGates({
    ...parts, leases, nicGate: await NicGate.open({ tapPrefix }),
  });
  return { leases, gates };
}

/** Configuration of the links to shared volumes; null on a host without them. */
const volumeLinksOf = ({ volumePath, tls, revokedPath }: HostConfig): VolumeLinkConfig | null =>
  volumePath === null ? null : { command: [volumePath], tls: { ...tls, revokedPath } };

const vmsDirectoryOf = ({ stateDir }: HostConfig): string => join(stateDir, 'vms');

async function openBaselines(
  config: HostConfig, qemu: QemuBinary, log: Logger,
): Promise<BaselineStore> {
  const { memoryDir, baselines } = config;
  const store = new BaselineStore({
    directories: { memory: memoryDir, disk: vmsDirectoryOf(config) }, qemu, log,
    bytesMax: { memory: baselines.memoryBytesMax, disk: baselines.diskBytesMax },
    ageMsMax: baselines.hoursMax * 3600_000,
  });
  await store.open();
  return store;
}

const baseImagesOf = (
  { baseImages: isOn, imageDirectories, regionalCache }: HostConfig, log: Logger,
): BaseImages => new BaseImages({
  isOn, imageDirectories, cache: regionalCache && new RegionalCache({ ...regionalCache, log }),
});

/** The host's facts, and the parts that account for its CPUs, memory and cached images. */
async function openResources(options: {
  readonly config: HostConfig; readonly qemu: QemuBinary; readonly log: Logger;
  readonly peerPort: number; readonly lanePort: number;
}): Promise<Pick<HostContext, 'facts' | 'offer' | 'memory' | 'baselines' | 'baseImages'>> {
  const { config, qemu, log } = options;
  const offer = await QemuOffer.probe(
    { qemu, accelerator: config.accelerator, runtimeDirectory: config.runtimeDir });
  const baselines = await openBaselines(config, qemu, log);
  return {
    offer, baselines, facts: await gatherFacts({ ...options, offer }),
    memory: new MemoryAdmission(config, baselines), baseImages: baseImagesOf(config, log),
  };
}

async function openHypervisor(
  config: HostConfig, qemu: QemuBinary, log: Logger,
): Promise<Hypervisor> {
  const hypervisor = new Hypervisor({
    host: hostName(config.name), qemu, logger: log, vmsDirectory: vmsDirectoryOf(config),
    memoryDirectory: config.memoryDir,
    guardCommand: [config.guardPath],
    volumes: volumeLinksOf(config),
    accelerator: config.accelerator,
    uids: { first: config.uidBase, count: vmUidCount },
    imageDirectories: config.imageDirectories,
    bridges: segmentPorts(config),
    firmware: config.firmware,
  });
  await hypervisor.open();
  return hypervisor;
}

/** Connects to the ledger and follows certificate revocations over that connection. */
function joinedLedger(
  { ledger: place, tls, edge }: HostConfig, revoked: RevocationList, log: Logger,
): Ledger & LedgerKeeping {
  const ledger = connectLedger(
    { ...place, tls, revoked, logger: log, ...(edge && edgeConnection) });
  followRevocations(
    { ledger, revoked, log, ...(edge && { everyMs: edgeTiming.revocationsEveryMs }) });
  return ledger;
}

/** The peer port opens before the runner exists; until then its callers must retry. */
const peerHandlers = (
  runner: () => HostRunner | null, sides: readonly (SidePeers | null)[],
): { readonly greet: PeerGreeter; readonly sides: readonly SidePeers[] } => ({
  greet: (...args) =>
    runner()?.greet(...args) ?? { code: 'link/lost', detail: 'the runner is starting' },
  sides: [...sides.filter((side) => side !== null), {
    protocol: offlineProtocol,
    take: (socket, from) => void (runner()?.offline.receive(socket, from) ?? socket.destroy()),
  }],
});

interface OpenContext {
  readonly context: HostContext;
  readonly ledger: Ledger & LedgerKeeping;
  readonly leases: LeaseKeeper;
  readonly crossSite: CrossSiteSteps;
  readonly close: () => Promise<void>;
}

async function openContext(
  config: HostConfig, log: Logger,
  { gossip, runner, witnessEndsAtMs }:
    { gossip: HostGossip | null; runner: () => HostRunner | null } & Witness,
): Promise<OpenContext> {
  for (const directory of [config.stateDir, config.runtimeDir]) {
    await mkdir(directory, { recursive: true, mode: 0o711 });
  }
  const host = hostName(config.name);
  const revoked = openRevocationList({ path: config.revokedPath, caPath: config.tls.caPath });
  const qemu = await probeQemu({
    command: config.qemu.command, imgCommand: config.qemuImg, environment: config.qemu.environment,
  });
  const hypervisor = await openHypervisor(config, qemu, log);
  const stores = await openStores(config);
  const ledger = joinedLedger(config, revoked, log);
  const { leases, gates } = await openGates({
    ledger, hypervisor, log, epochPath: stores.gatePath, witnessEndsAtMs,
    raiseVolume: volumeRaiser({ material: config.tls, revoked }),
    routes: config.routed === null ? null : new AddressRoutes({ ...config.routed, log }),
  });
  const engine = openMemoryEngine();
  const tunnelSocket = config.switchedOff.includes('quic')
    ? null : join(config.runtimeDir, 'peer.sock');
  const lanes = engine.openListener({
    ...config.lanes, quicControlSocket: tunnelSocket,
    tls: { ...config.tls, revokedSerials: revoked.revokedSerials() } });
  revoked.onChange(() => lanes.revoke(revoked.revokedSerials()));
  const crossSite = new CrossSiteSteps();
  const peers = await servePeerLinks({
    ...config.peer, log, tls: { material: config.tls, revoked }, tunnelSocket,
    ...peerHandlers(runner, [
      crossSite, bootFileServer({ hypervisor, ledger }), imageServer({ config, ledger }), gossip]),
  });
  const { facts, ...resources } = await openResources(
    { config, qemu, log, peerPort: peers.port, lanePort: lanes.port });
  const signingKey = createPrivateKey(await readFile(config.tls.keyPath));
  const settings = await SettingsStore.open(config.stateDir, log);
  const context: HostContext = {
    config, host, facts, hypervisor, ledger, engine, lanes, revoked, signingKey, log,
    ...resources, points: new FaultPoints(), events: new EventEmitter(), settings,
    switchedOff: () => [...config.switchedOff, ...switchedOffBy(settings.current)],
    world: {
      host, ledger, nowMs,
      sign: (record) => signTransferRecord(record, signingKey),
      signDeclined: (statement) => signDeclined(statement, signingKey),
      note: stores.note,
      sleep: async (ms) => { await sleep(ms); },
    },
    replication: new HostReplication({ ...config, host, hypervisor, ledger, log, gates }),
    heardHosts: () => gossip?.heard() ?? [],
    gatesOf: gates.of,
    forgetGates: gates.forget,
    readNote: stores.readNote,
    noteEnded: stores.noteEnded,
    wasEnded: stores.wasEnded,
  };
  const close = async (): Promise<void> => {
    await Promise.all([peers.close(), context.replication.close()]);
    await lanes.close();
    hypervisor.close();
    await ledger.close();
  };
  return { context, ledger, leases, crossSite, close };
}

/** The event that registers this host; repeating it is the host's heartbeat. */
function joinEvent({ facts, signingKey }: HostContext): LedgerEvent {
  const publicKeyPem = createPublicKey(signingKey).export({ type: 'spki', format: 'pem' });
  return { kind: 'join-host', facts, publicKeyPem: publicKeyPem.toString() };
}

/** Joins the ledger; waits while it is away. */
async function joinLedger(context: HostContext, event: LedgerEvent): Promise<void> {
  for (;;) {
    try {
      const [verdict] = await context.ledger.propose([event]);
      if (verdict?.accepted === true) return context.settings.take(verdict.settings);
      throw new CodedError(verdict?.code ?? 'ownership/refused', verdict?.reason ?? 'no verdict');
    } catch (error) {
      if (!(error instanceof CodedError && error.code === 'ownership/unreachable')) throw error;
      context.log.warn({ detail: error.detail }, 'waiting for the ledger');
      await sleep(joinRetryMs);
    }
  }
}

/** Joins the ledger. A removed host first gets rid of stale VMs, then fails with host/removed. */
async function joinOrLeave(
  context: HostContext, event: LedgerEvent, runner: HostRunner,
): Promise<void> {
  await joinLedger(context, event).catch(async (error: unknown) => {
    const isRemoved = error instanceof CodedError && error.code === 'host/removed';
    if (isRemoved) await runner.leave(error.detail);
    throw error;
  });
}

/** Returns whether the ledger responded. */
function sendHeartbeat(
  { ledger, settings, log }: HostContext, event: LedgerEvent, runner: HostRunner,
): Promise<boolean> {
  return ledger.propose([event]).then(async ([verdict]) => {
    if (verdict?.accepted === true) settings.take(verdict.settings);
    else if (verdict?.code === 'host/removed') await runner.leave(verdict.reason);
    return true;
  }).catch((error: unknown) => {
    log.debug({ error: String(error) }, 'the ledger did not take the heartbeat');
    return false;
  });
}

/** The runner's operations with metrics, fault points and cross-site forwarding. */
function operationsOf(
  { runner, context, registry, crossSite }: {
    readonly runner: HostRunner; readonly context: HostContext; readonly registry: Registry;
    readonly crossSite: CrossSiteSteps;
  },
): HostOperations {
  const noteMove = registerHostMetrics(registry, {
    livingVmCount: async () => (await context.hypervisor.living()).length,
    openMoveCount: () => runner.openMoveCount,
    baselines: context.baselines, regionalCache: context.baseImages.cache,
  });
  registerReplicationMetrics(registry, context.replication);
  const own = operationsWithFaultPoints(
    countedMigrations(runner.operations(), noteMove), context.points);
  return crossSite.join(own, context);
}

/** Resolves at once on a signal; the next runner continues the migrations. See also finish.ts. */
const untilStopped = ({ finish }: HostRunner, log: Logger): Promise<void> =>
  Promise.race([once(process, 'SIGTERM'), once(process, 'SIGINT'), finish.over])
    .then(() => log.info('stopping; the VMs keep running'));

/** These settings are unsafe, but refusing them would leave running VMs without a runner. */
function warnAboutConfig(config: HostConfig, log: Logger): void {
  for (const problem of sharedNetworks(config)) log.warn(`segments: ${problem}`);
  const overlap = uidRangeProblem(config.uidBase, readSubordinateRanges());
  if (overlap !== null) log.warn(`uidBase: ${overlap}`);
}

/** The worker of this host's task queue, once Temporal has answered. */
interface Polling {
  readonly connection: WorkerConnection;
  readonly worker: Worker;
}

async function openWorker(
  context: HostContext, { finish, restores, recovery }: HostRunner, operations: HostOperations,
  functions: HostFunctions,
): Promise<Polling> {
  const { config, host, log } = context;
  const connection = await WorkerConnection.open(config.temporal, log);
  const worker = await Worker.create({
    connection: connection.current, namespace: config.temporal.namespace,
    taskQueue: hostTaskQueue(host),
    activities: {
      ...codedActivities(heartbeating(functions.operations)),
      ...createHostActivities(operations), ...createReplicationActivities(context.replication),
      ...startRolloutActivities(context, finish),
      ...restoreActivities(context, restores, functions.operations), ...recovery.activities(),
      ...createGuestActivities(context.hypervisor),
    },
    dataConverter: workerDataConverter(config.payloadKeysPath),
    identity: `host@${host}`,
    shutdownGraceTime: drainMs,
    // Else the SDK holds heartbeats back for 0.8 of their timeout: one late one would be a failure.
    maxHeartbeatThrottleInterval: timing.heartbeatEveryMs,
    // Each idle poll costs traffic.
    ...(config.edge ? { maxConcurrentActivityTaskPolls: 1 } : {}),
  });
  connection.follow(worker);
  return { connection, worker };
}

/** Opens the local socket and the metrics port, which need neither the ledger nor Temporal. */
async function serveLocally({ context, runner, edge, functions, registry, polling }: {
  readonly functions: HostFunctions;
  readonly context: HostContext; readonly runner: HostRunner; readonly edge: EdgeProfile | null;
  readonly registry: Registry; readonly polling: () => Polling | null;
}): Promise<() => Promise<unknown>> {
  const { config, ledger, log } = context;
  const started = (): Polling => {
    const found = polling();
    if (found !== null) return found;
    throw new Error(`waiting for the ledger (${config.ledger.address}:${config.ledger.port}) and `
      + `Temporal (${config.temporal.address})`);
  };
  const checks = {
    worker: (): void => {
      const state = started().worker.getState();
      if (state !== 'RUNNING') throw new Error(state);
    },
    ledger: async (): Promise<void> => { await ledger.readVm(vmName('health-check')); },
    temporal: () => checkTemporal(started().connection.current, config.temporal.namespace),
    ...(edge === null ? {} : { clock: edge.checkClock }),
  };
  const extraMetrics = await installTemporalRuntime(log, { sendsWorkerHeartbeats: edge === null });
  const telemetry = config.metrics === null ? null : await serveTelemetry({
    ...config.metrics, logger: log, checks, extraMetrics, registry,
  });
  const local = await serveLocalApi({
    socketPath: join(config.runtimeDir, 'host.sock'),
    operations: {
      ...runner.localOperations(async () => (await checkHealth(checks)).checks),
      invokeFunction: functions.operations.invokeFunction,
    },
    logger: log,
  });
  await functions.start();
  return () => Promise.all([telemetry?.close(), local.close()]);
}

async function run(config: HostConfig, log: Logger): Promise<void> {
  const unraised = await raiseThisProcess({ session: false });
  if (unraised !== null) {
    log.warn({ why: unraised }, 'CAP_SYS_NICE is missing: migrations compete with guests for CPU');
  }
  let hasJoined = false;
  let polling: Polling | null = null;
  let renewing: NodeJS.Timeout | undefined;
  const gossip = config.gossip ? new HostGossip() : null;
  const { context, ledger, leases, crossSite, close } = await openContext(config, log, {
    runner: () => (hasJoined ? runner : null), gossip,
    witnessEndsAtMs: (entry) => runner.recovery.guard.witness.endsAtMs(entry),
  });
  const runner: HostRunner = new HostRunner(context);
  const heartbeat = joinEvent(context);
  let isConnected = false;
  const rejoin = (): void =>
    void sendHeartbeat(context, heartbeat, runner).then((responded) => (isConnected = responded));
  const edge = config.edge ? await EdgeProfile.open({ context, ledger, runner, rejoin }) : null;
  const registry = createMetrics({ process: 'host', name: config.name });
  registerCertificateMetrics(registry, config.tls);
  const functions = new HostFunctions(config, log, async () => ({
    runningVms: await context.hypervisor.living(), isConnected: edge?.isConnected ?? isConnected,
  }));
  const closeLocal = await serveLocally(
    { context, runner, edge, functions, registry, polling: () => polling });
  runner.autonomy.start();
  log.info('serving locally');
  const stopped = untilStopped(runner, log);
  const connect = async (): Promise<Polling> => {
    await joinOrLeave(context, heartbeat, runner);
    hasJoined = true;
    renewing = setInterval(() => {
      leases.renewAll().catch((error: unknown) => log.error({ err: error }, 'renewing failed'));
      if (edge === null) rejoin();
    }, timing.leaseRenewEveryMs);
    // First what a lease has stopped goes on: adoption asks the VMMs.
    await leases.renewAll();
    await runner.adopt();
    runner.watch(edge?.isAtRest);
    edge?.connect();
    return openWorker(
      context, runner, operationsOf({ runner, context, registry, crossSite }), functions);
  };
  let faults: Awaited<ReturnType<typeof openFaultPoints>> = null;
  try {
    polling = await Promise.race([connect(), stopped.then(() => null)]);
    if (polling === null) return;
    faults = await openFaultPoints(config, context);
    await gossip?.start(context, registry);
    const running = polling.worker.runUntil(stopped);
    log.info({ facts: { ...context.facts, cpuFlags: context.facts.cpuFlags.length } }, 'ready');
    await running;
  } finally {
    clearInterval(renewing);
    functions.close();
    await Promise.all([
      closeLocal(), faults?.close(), gossip?.close(), edge?.close(), runner.close(),
    ]);
    await close();
    await polling?.connection.close();
  }
}

const config = loadConfig({
  path: configPathOf({ argv: process.argv, environment: process.env }), schema: hostConfig,
});
const log = createLogger({ process: 'host', name: config.name, level: config.logLevel });
try {
  await launchChosenBuild(config, log);
  warnAboutConfig(config, log);
  await run(config, log);
  log.info('stopped');
  // A runner that never connected still has retries under way.
  setTimeout(() => process.exit(), drainMs).unref();
} catch (error) {
  log.fatal({ err: error }, 'host runner failed');
  const isRemoved = error instanceof CodedError && error.code === 'host/removed';
  // Connections that are already open would keep the process alive, and systemd from restarting it.
  process.exit(isRemoved ? removedExitCode : 1);
}
