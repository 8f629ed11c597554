/** Opens the parts that the whole host runner shares. */
import { createPrivateKey } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { chmod, mkdir, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { hostName } from '../../../contracts/identity.ts';
import { edgeTiming } from '../../../contracts/edge/host.ts';
import type { LedgerKeeping } from '../../../contracts/ledger-group.ts';
import type { Ledger } from '../../../contracts/ownership.ts';
import { switchedOffBy } from '../../../contracts/rollout/flags.ts';
import { followRevocations } from '../../../client/ledger/revocation-feed.ts';
import { openRevocationList } from '../../../lib/pki/revocation.ts';
import { vmUidCount } from '../../../lib/uid-range.ts';
import type { HostConfig } from '../../config.ts';
import { openMemoryEngine } from '../../data-plane/memory-engine.ts';
import { edgeConnection } from '../../edge/ledger-link.ts';
import { FaultPoints } from '../../fault-injection/fault-points.ts';
import { AddressRoutes } from '../../gates/address-routes.ts';
import { UnpluggedTaps } from '../../gates/links.ts';
import { NicGate } from '../../gates/nic-gate.ts';
import { signDeclined, signTransferRecord } from '../../ownership/signing.ts';
import { Hypervisor } from '../../hypervisor/hypervisor.ts';
import { probeQemu, type QemuBinary } from '../../hypervisor/qemu-binary.ts';
import { QemuOffer } from '../../hypervisor/qemu-offer.ts';
import { tapPrefix } from '../../hypervisor/tap.ts';
import type { VolumeLinkConfig } from '../../hypervisor/disk/volume-links.ts';
import { segmentPorts } from '../../segments.ts';
import { BaseImages } from '../baselines/base-images.ts';
import { BaselineStore } from '../baselines/baseline-store.ts';
import { RegionalCache } from '../baselines/regional-cache.ts';
import { bootFileServer } from '../incoming/boot-file-transfer.ts';
import { CrossSiteSteps } from '../incoming/cross-site-steps.ts';
import type { HostContext } from '../host-context.ts';
import { gatherFacts } from '../host-facts.ts';
import { consoleServer, type LocalHostOperations } from '../local-api.ts';
import { HostGossip } from '../gossip/host-gossip.ts';
import type { VmNetwork } from '../health/network-keeper.ts';
import { HostRunner } from '../host-runner.ts';
import {
  boottimeMs, callGuard, LeaseKeeper, type LeaseKeeperOptions,
} from '../fencing/lease-keeper.ts';
import { HostLedger, type HostLedgerOptions } from '../ledger/host-ledger.ts';
import { SeenEntries } from '../ledger/seen-entries.ts';
import { vmFilesOf } from '../ledger/vm-files.ts';
import { ImageOffers } from '../images/image-offers.ts';
import { backupCopyServer } from '../backup-copies.ts';
import { imageServer } from '../images/image-transfer.ts';
import { nowMs, servePeerLinks, type PeerGreeter, type SidePeers } from '../migration/peer-link.ts';
import { offlineProtocol } from '../offline/file-link.ts';
import { firewallsEveryMs, VmFirewalls } from '../fencing/vm-firewalls.ts';
import { HostGates, type HostGatesOptions } from '../fencing/vm-gates.ts';
import { openVolumeAccess } from '../fencing/volume-access.ts';
import { HostForecasts } from '../forecast/host-forecasts.ts';
import { HostDomains } from '../libvirt/host-domains.ts';
import { HostReplication } from '../recovery/replication/host-replication.ts';
import { SettingsStore } from '../rollout/settings-store.ts';
import { MemoryAdmission } from '../vm/memory-admission.ts';
import { removeLeftFolders } from './left-folders.ts';
import { openStores } from './stores.ts';

type Witness = Pick<LeaseKeeperOptions, 'witnessEndsAtMs'>;

async function uidsInUse(hypervisor: Hypervisor): Promise<number[]> {
  const uids: number[] = [];
  for (const vm of await hypervisor.names()) {
    // A VM without a readable identity cannot start.
    const identity = await hypervisor.identity(vm).catch(() => null);
    if (identity !== null) uids.push(identity.uid);
  }
  return uids;
}

/** Opens leases and gates together, because a renewed lease keeps the NIC gates open. */
async function openGates(
  parts: Pick<HostGatesOptions, 'epochPath' | 'log'>
    & Pick<HostContext, 'config' | 'revoked' | 'hypervisor'> & Pick<OpenContext, 'ledger'>
    & Witness,
): Promise<Pick<OpenContext, 'leases' | 'network'> & Pick<HostContext, 'volumes'>
  & { readonly gates: HostGates }> {
  const { config: { runtimeDir, stateDir, routed, uidBase, edge }, log } = parts;
  const vmUids = { uidBase, inUse: await uidsInUse(parts.hypervisor) };
  const nicGate = await NicGate.open(
    { tapPrefix, log, vmUids, recordPath: join(runtimeDir, 'nic-gate.json') });
  const network = {
    nicGate,
    firewalls: await VmFirewalls.open({
      ...parts, filters: nicGate.filters, directory: join(stateDir, 'firewalls'),
      everyMs: edge ? firewallsEveryMs.edge : firewallsEveryMs.core,
    }),
    taps: await UnpluggedTaps.open(tapPrefix),
    routes: routed === null ? null : new AddressRoutes({ ...routed, log }),
  };
  const leases = new LeaseKeeper({
    ...parts, host: hostName(parts.config.name), callGuard, boottimeMs,
    sleep: async (ms) => { await sleep(ms); },
    admitNics: (vm, leaseMs) => gates.admit(vm, leaseMs),
  });
  const volumes = openVolumeAccess(
    { ...parts, material: parts.config.tls, vmsDirectory: vmsDirectoryOf(parts.config) });
  const gates = new HostGates({ ...parts, ...network, leases, raiseVolume: volumes.gates.raise });
  return { leases, gates, network, volumes };
}

/** Configuration of the links to shared volumes; null on a host without them. */
const volumeLinksOf = ({ volumePath, tls, revokedPath }: HostConfig): VolumeLinkConfig | null =>
  volumePath === null ? null : { command: [volumePath], tls: { ...tls, revokedPath } };

/** VMs run as other users, whom the unit's umask would keep out of a new directory. */
async function makeEnterable(directory: string): Promise<void> {
  const first = await mkdir(directory, { recursive: true, mode: 0o711 });
  if (first === undefined) return;
  for (let made = directory; made.length >= first.length; made = dirname(made)) {
    await chmod(made, 0o711);
  }
}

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
    accelerator: config.accelerator, vhostNet: config.vhostNet, ioThreads: config.ioThreads,
    uids: { first: config.uidBase, count: vmUidCount },
    imageDirectories: config.imageDirectories,
    bridges: segmentPorts(config),
    firmware: config.firmware, tpmDevice: config.tpmDevice,
  });
  await hypervisor.open();
  await removeLeftFolders(config, hypervisor, log);
  return hypervisor;
}

/** The host's settings, and the forecasts, which follow one of its flags. */
async function openSettings(
  config: HostConfig, hypervisor: Hypervisor, log: Logger,
): Promise<Pick<HostContext, 'settings' | 'switchedOff' | 'forecasts'>> {
  const settings = await SettingsStore.open(config.stateDir, log);
  const switchedOff = () => [...config.switchedOff, ...switchedOffBy(settings.current)];
  const forecasts = new HostForecasts({
    stateDir: config.stateDir, hypervisor, log, isOn: () => !switchedOff().includes('prediction'),
  });
  await forecasts.start();
  return { settings, switchedOff, forecasts };
}

/** Connects to the ledger and follows certificate revocations over that connection. */
async function joinLedger(
  { ledger: place, tls, edge, name, stateDir }: HostConfig,
  { revoked, files, log }: Pick<HostLedgerOptions, 'files' | 'log'> & Pick<HostContext, 'revoked'>,
): Promise<Pick<OpenContext, 'ledger'> & Pick<HostContext, 'seen' | 'isHeld'>> {
  const seen = await SeenEntries.open(join(stateDir, 'entries'), hostName(name), log);
  const joined = new HostLedger({
    connection: { ...place, tls, revoked, logger: log, ...(edge && edgeConnection) },
    seen, files, log,
  });
  const { ledger } = joined;
  followRevocations(
    { ledger, revoked, log, ...(edge && { everyMs: edgeTiming.revocationsEveryMs }) });
  return { ledger, seen, isHeld: (vm) => joined.isHeld(vm) };
}

/** A report to the ledger tells of the leases, which in turn need the ledger. */
async function openOwnership(
  parts: Omit<Parameters<typeof openGates>[0], 'ledger'>,
): Promise<Awaited<ReturnType<typeof joinLedger>> & Awaited<ReturnType<typeof openGates>>> {
  let leases: LeaseKeeper | null = null;
  const files = vmFilesOf(parts.hypervisor, async (vm) => leases?.leftMs(vm) ?? 0);
  const joined = await joinLedger(parts.config, { ...parts, files });
  parts.hypervisor.keys.useSource((vm, keyId) => joined.ledger.readVmKey(vm, keyId));
  const gates = await openGates({ ...parts, ledger: joined.ledger });
  leases = gates.leases;
  return { ...joined, ...gates };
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

/** Parts of the runner that are built on the context. */
interface LaterParts extends Witness, Pick<LocalHostOperations, 'read'> {
  readonly gossip: HostGossip | null;
  readonly runner: () => HostRunner | null;
}

const operatorSide = ({ runner, read }: Pick<LaterParts, 'runner' | 'read'>, log: Logger) =>
  consoleServer(() => {
    const operations = runner()?.localOperations(async () => ({}));
    return operations === undefined ? null : { ...operations, read };
  }, log);

interface OpenContext {
  readonly context: HostContext;
  readonly ledger: Ledger & LedgerKeeping;
  readonly leases: LeaseKeeper;
  readonly network: VmNetwork;
  readonly crossSite: CrossSiteSteps;
  readonly close: () => Promise<void>;
}

export async function openContext(
  config: HostConfig, log: Logger, { gossip, runner, read, witnessEndsAtMs }: LaterParts,
): Promise<OpenContext> {
  for (const directory of [config.stateDir, config.runtimeDir, config.memoryDir]) {
    await makeEnterable(directory);
  }
  const host = hostName(config.name);
  const revoked = openRevocationList({ path: config.revokedPath, caPath: config.tls.caPath });
  const qemu = await probeQemu({
    command: config.qemu.command, imgCommand: config.qemuImg, environment: config.qemu.environment,
  });
  const hypervisor = await openHypervisor(config, qemu, log);
  const stores = await openStores(config);
  const { ledger, leases, gates, network, volumes, ...stored } = await openOwnership(
    { config, hypervisor, log, epochPath: stores.gatePath, witnessEndsAtMs, revoked });
  const engine = openMemoryEngine();
  const tunnelSocket = config.switchedOff.includes('quic')
    ? null : join(config.runtimeDir, 'peer.sock');
  const lanes = engine.openListener({
    ...config.lanes, quicControlSocket: tunnelSocket,
    tls: { ...config.tls, revokedSerials: revoked.revokedSerials() } });
  revoked.onChange(() => lanes.revoke(revoked.revokedSerials()));
  const crossSite = new CrossSiteSteps();
  const imageOffers = new ImageOffers(config.imageDirectories);
  const peers = await servePeerLinks({
    ...config.peer, log, tls: { material: config.tls, revoked }, tunnelSocket,
    ...peerHandlers(runner, [
      crossSite, bootFileServer({ hypervisor, ledger }), gossip,
      imageServer({ config, ledger, imageOffers }), backupCopyServer({ config, revoked }),
      operatorSide({ runner, read }, log)]),
  });
  const { facts, ...resources } = await openResources(
    { config, qemu, log, peerPort: peers.port, lanePort: lanes.port });
  const signingKey = createPrivateKey(await readFile(config.tls.keyPath));
  const { settings, switchedOff, forecasts } = await openSettings(config, hypervisor, log);
  const replication =
    new HostReplication({ ...config, host, hypervisor, ledger, log, gates, forecasts });
  const context: HostContext = {
    config, host, facts, hypervisor, ledger, engine, lanes, revoked, signingKey, log,
    ...resources, ...stored, points: new FaultPoints(), events: new EventEmitter(), settings,
    switchedOff, forecasts, imageOffers, volumes,
    world: {
      host, ledger, nowMs,
      sign: (record) => signTransferRecord(record, signingKey),
      signDeclined: (statement) => signDeclined(statement, signingKey),
      note: stores.note,
      sleep: async (ms) => { await sleep(ms); },
    },
    replication, domains: new HostDomains({ ...config, host, facts, ledger, replication, log }),
    heardHosts: () => gossip?.heard() ?? [],
    gatesOf: gates.of,
    forgetGates: gates.forget, cutNetwork: gates.cut,
    readNote: stores.readNote,
    noteEnded: stores.noteEnded,
    wasEnded: stores.wasEnded,
  };
  const close = async (): Promise<void> => {
    await Promise.all([peers, context.domains, replication, forecasts].map((one) => one.close()));
    await lanes.close();
    volumes.courier.stop();
    network.firewalls.close();
    hypervisor.close();
    await ledger.close();
  };
  return { context, ledger, leases, network, crossSite, close };
}
