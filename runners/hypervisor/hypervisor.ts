/**
 * The VMs of one host as files and processes, from creation to deletion. Decides file ownership and
 * the order in which state becomes durable. The ledger decides whether a VM may run, so every VMM
 * starts paused.
 */
import { chmod, lchown, mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import { addedCpuFlags } from '../../contracts/guest/hardware.ts';
import type { Incarnation, VmName } from '../../contracts/identity.ts';
import { isIsolatedSegment } from '../../contracts/recovery/restore.ts';
import {
  vmSpec, type RunningDisk, type RunningVm, type VmRunState, type VmSpec,
} from '../../contracts/runner.ts';
import { calmVmm } from '../cpu-priority.ts';
import {
  adoptVms, findOrphans, type Adoption, type Orphan, type VmOnHost,
} from './adoption.ts';
import {
  describeBootFiles, findBootFile, keepInstalledFirmware, keepRunningFirmware, receiveBootFiles,
  requireBootFiles, usesUefi, type FetchBootFile,
} from './boot-files.ts';
import { imageContext, measureQcow2 } from './disk/image.ts';
import { MountedDirectory } from './disk/mounted-directory.ts';
import {
  readRestoreRecord, requireRestoreComplete, type PointStore,
} from './disk/restore-record.ts';
import { keepSnapshotDisks } from './disk/snapshot-disks.ts';
import { makeDirectory, readTail } from './durable-file.ts';
import { Conversions, finishConversion } from './encryption/conversion.ts';
import { dropVault } from './encryption/vault.ts';
import { VmKeys } from './encryption/vm-keys.ts';
import {
  awaitReaped, isGuestPowerOff, isVmmAlive, killAndReap, readExit, readGuard,
  type GuardedVmm, type VmmExit,
} from './guard-process.ts';
import { applyDiskLimits } from './hardware/disk-backends.ts';
import { readGenerationId } from './hardware/generation-id.ts';
import { removeLimiter } from './hardware/nic-limits.ts';
import type { HypervisorConfig } from './hypervisor-config.ts';
import { describeRunning, readFacts, specOfRunning, wasInspected } from './inspection.ts';
import { IsolatedSegments } from './isolated-segments.ts';
import { previousLog } from './log-rotation.ts';
import { MonitorConnections } from './monitor-connections.ts';
import { askGuestAgent, type AgentOptions } from './qmp/guest-agent.ts';
import { pressPowerButton } from './qmp/power-button.ts';
import { removeTap, tapName } from './tap.ts';
import { releaseVcpus } from './vcpu-throttle.ts';
import { VmCreation, type CreationOptions } from './vm-creation.ts';
import {
  makeMemoryFile, makeTaps, removeMemory, removeSockets, startVmm, type VmGround,
} from './vm-start.ts';
import {
  arrivalsPath, diskPath, listVmDirectories, readIdentity, readSpec, remainsOf, removeVmDirectory,
  vmPaths, writeIdentity, type VmIdentity, type VmPaths, type VmRemains,
} from './vm-directory.ts';
import { VmMonitor } from './vm-monitor.ts';
import { endLinks, keepVolumeEpoch, mendLinks } from './disk/volume-links.ts';
import { moveToUnclaimed, type VmOrigin } from './disk/vm-origin.ts';

/** A guest gets this long to shut down by itself. */
export const stopGraceMsDefault = 60_000;

/** Takes over the files worth keeping of a VM whose VMM is reaped. */
export type Heir = (remains: VmRemains) => Promise<void>;

/** Replication's part in a VM's life cycle. */
export interface DiskWatcher {
  /** `launch` opens the disks; the guest runs only after this has returned. */
  aroundColdStart(vm: VmName, launch: () => Promise<VmMonitor>): Promise<VmMonitor>;
  /** Shuts the guest down and ends its VMM, or returns false to leave that to the caller. */
  powerOff(vm: VmName, monitor: VmMonitor, graceMs: number): Promise<boolean>;
  aroundRemoval(vm: VmName, remove: () => Promise<void>): Promise<void>;
}

/** A VMM that is to be, and the epoch under which its guest will run. */
interface Launch {
  readonly vm: VmName;
  readonly incarnation: Incarnation;
  readonly epoch: number;
  /** Flags of the CPU model that the guest must not get. */
  readonly cpuFlagsOff?: readonly string[];
}

/** The VMs of one host. All failures are CodedErrors. One instance per host process. */
export class Hypervisor {
  readonly isolatedSegments: IsolatedSegments;
  readonly keys: VmKeys;
  readonly conversions = new Conversions();
  readonly #config: HypervisorConfig;
  readonly #log: Logger;
  readonly #connections = new MonitorConnections((vm) => this.#onVmmGone(vm));
  readonly #creation: VmCreation;
  #watcher: DiskWatcher | null = null;
  #onVmmGone: (vm: VmName) => void = () => undefined;
  #points: PointStore | null = null;
  #directories: readonly MountedDirectory[] = [];

  constructor(config: HypervisorConfig) {
    this.#config = config;
    this.#log = config.logger;
    this.keys = new VmKeys(config);
    this.#creation = new VmCreation(config, this.keys);
    this.isolatedSegments = new IsolatedSegments(config.vmsDirectory);
  }

  get config(): HypervisorConfig {
    return this.#config;
  }

  /** Needed before a restored VM starts or is deleted. */
  usePointStore(points: PointStore): void {
    this.#points = points;
  }

  /** Makes the directories that all VMs share. Idempotent. */
  async open(): Promise<void> {
    await makeDirectory(this.#config.vmsDirectory, 0o711);
    await chmod(this.#config.vmsDirectory, 0o711);
    await mkdir(this.#config.memoryDirectory, { recursive: true, mode: 0o711 });
    this.#directories = [await MountedDirectory.at(this.#config.vmsDirectory),
      await MountedDirectory.at(this.#config.memoryDirectory, { isDisposable: true })];
    for (const vm of await this.names()) await finishConversion(this.paths(vm));
  }

  /** Failure: host/files, if a VM's disks or memory would land on another file system. */
  async requireDirectories(): Promise<void> {
    for (const directory of this.#directories) await directory.require();
  }

  /** Names below the VM's directory on this host. */
  paths(vm: VmName): VmPaths {
    return vmPaths(this.#config.vmsDirectory, vm);
  }

  /** Name of the tap of a network card, for the NIC gate. */
  tapName(vm: VmName, nic: string): string {
    return tapName({ host: this.#config.host, vm, nic });
  }

  /** The stored spec. Failure: vm/unknown. */
  async spec(vm: VmName): Promise<VmSpec> {
    const spec = await readSpec(this.paths(vm));
    if (spec === null) throw new CodedError('vm/unknown', vm);
    return spec;
  }

  /** Which VMM and which image the directory holds. Failure: vm/unknown. */
  async identity(vm: VmName): Promise<VmIdentity> {
    const identity = await readIdentity(this.paths(vm));
    if (identity === null) throw new CodedError('vm/unknown', vm);
    return identity;
  }

  /**
   * Makes directory and disks of a new VM; starts nothing. A failed attempt leaves nothing.
   * Failures: input/invalid, vm/exists, vm/image-refused, disk/full.
   */
  async createVm(input: VmSpec, options: CreationOptions = {}): Promise<void> {
    await this.requireDirectories();
    await this.#creation.make(this.checkedSpec(input), options);
    this.#log.info({ vm: input.name }, 'vm created');
  }

  /** Validates a spec from outside. Failure: input/invalid. */
  checkedSpec(input: VmSpec): VmSpec {
    const parsed = vmSpec.safeParse(input);
    if (!parsed.success) throw new CodedError('input/invalid', parsed.error.message.slice(0, 400));
    return parsed.data;
  }

  /**
   * Starts the VMM of a VM, paused before its first instruction; run `cont` once Started is in the
   * ledger under `epoch`. Whatever memory image was here is dropped. Failures: vm/unknown,
   * vm/start-failed, vm/exists (its VMM lives).
   */
  async startCold(launch: Launch): Promise<VmMonitor> {
    await this.keys.unlock(launch.vm);
    const [{ boot }, { uid }] = await Promise.all([this.spec(launch.vm), this.identity(launch.vm)]);
    const home = { paths: this.paths(launch.vm), uid };
    if (usesUefi(boot)) await keepInstalledFirmware(this.#config, boot, home);
    const start = (): Promise<VmMonitor> => this.#launch({ ...launch, role: 'cold' });
    return this.#watcher?.aroundColdStart(launch.vm, start) ?? start();
  }

  /**
   * Names the boot files of an incoming VM that must come from its source. Failures for a source
   * that cannot send them: vm/image-refused, host/files.
   */
  async missingBootFiles({ boot, bootFiles }: RunningVm): Promise<readonly string[]> {
    if (bootFiles === undefined) await requireBootFiles(this.#config, boot);
    const missing = await Promise.all((bootFiles ?? []).map(async (file) =>
      (await findBootFile(this.#config, boot, file) === null ? [file.name] : [])));
    return missing.flat();
  }

  /**
   * Makes VM directory, empty disks of equal size and format, and a VMM that waits for device
   * state, all from what the source's VMM reported. Arm it with `armIncoming` and `openExports`.
   * Failures: preflight/name-taken, preflight/segment, preflight/layout, vm/image-refused,
   * vm/start-failed. A failed attempt leaves nothing. `fill` may put other files of the same sizes
   * in the place of the empty ones.
   */
  async createTarget({ running, origin, fetchBootFile, ...launch }: Omit<Launch, 'vm'> & {
    readonly origin?: VmOrigin | undefined;
    readonly running: RunningVm;
    readonly fetchBootFile?: FetchBootFile;
    readonly fill?: (ground: VmGround) => Promise<void>;
  }): Promise<VmMonitor> {
    const spec = vmSpec.safeParse(specOfRunning(running));
    if (!spec.success) throw new CodedError('preflight/layout', spec.error.message.slice(0, 400));
    await this.requireDirectories();
    try {
      await this.#creation.make(spec.data, {
        origin, generationId: running.generationId,
        placeBootFiles: (home) => receiveBootFiles(this.#config, running, home, fetchBootFile),
      });
    } catch (error) {
      if (!(error instanceof CodedError && error.code === 'vm/exists')) throw error;
      throw new CodedError(
        'preflight/name-taken',
        `${running.name} on ${this.#config.host}`,
        error,
      );
    }
    try {
      // It waits for its guest: nothing of it writes before the gates are raised to its epoch.
      await keepVolumeEpoch(this.paths(running.name), 'view');
      const monitor = await this.#launch({ ...launch, vm: running.name, role: 'incoming' });
      await monitor.prepareMigration();
      return monitor;
    } catch (error) {
      await this.deleteVm(running.name);
      throw error;
    }
  }

  async #launch({ vm, incarnation, epoch, role, fill, cpuFlagsOff = [] }: Launch & {
    readonly role: 'cold' | 'incoming';
    readonly fill?: (ground: VmGround) => Promise<void>;
  }): Promise<VmMonitor> {
    await this.requireDirectories();
    const paths = this.paths(vm);
    const [spec, identity] = await Promise.all([this.spec(vm), this.identity(vm)]);
    const before = await readGuard(paths);
    if (before !== null && (await isVmmAlive(before))) {
      throw new CodedError('vm/exists', `${vm} has a living VMM (${before.vmmPid})`);
    }
    await this.keys.seal(vm);
    const restore = await readRestoreRecord(paths);
    if (restore !== null) await this.#points?.serve(paths, restore);
    this.#connections.forget(vm);
    await removeMemory(identity);
    await removeSockets(paths);
    const memoryPath = join(this.#config.memoryDirectory, `${vm}.${incarnation}.ram`);
    const next: VmIdentity = { ...identity, incarnation, imageStamp: null, memoryPath, role };
    await writeIdentity(paths, next);
    await makeMemoryFile(memoryPath, { sizeBytes: spec.memoryBytes, uid: identity.uid });
    await fill?.({ paths, memoryPath, uid: identity.uid });
    try {
      const tapNames = await makeTaps(this.#config, spec, identity.uid);
      const guard = await startVmm(this.#config, {
        spec, paths, identity: next, memoryPath, tapNames, incarnation, epoch, cpuFlagsOff,
        incoming: role === 'incoming', isOverPoint: restore !== null,
        generationId: await readGenerationId(spec, paths),
      });
      const monitor = await this.#connections.awaitFresh(vm, paths, guard);
      await applyDiskLimits(monitor.qmp, spec);
      for (const { name, segment } of spec.nics.filter((nic) => isIsolatedSegment(nic.segment))) {
        await this.isolatedSegments.attach(segment, this.tapName(vm, name));
      }
      this.#log.info({ vm, incarnation, role, vmmPid: guard.vmmPid }, 'vmm started, paused');
      return monitor;
    } catch (error) {
      await this.killVm(vm);
      throw error;
    }
  }

  /**
   * Returns the open connection to a VM's VMM, reconnecting if it was lost. Failures: vm/unknown,
   * vm/not-running (no VMM), vmm/gone, vmm/timeout.
   */
  async monitor(vm: VmName): Promise<VmMonitor> {
    return this.#connections.get(vm, async () => {
      await this.#living(vm);
      return this.paths(vm).qmpSocket;
    });
  }

  async #living(vm: VmName): Promise<{ identity: VmIdentity; guard: GuardedVmm }> {
    const identity = await this.identity(vm);
    const guard = await readGuard(this.paths(vm));
    if (guard === null || !(await isVmmAlive(guard))) throw new CodedError('vm/not-running', vm);
    if (guard.incarnation !== null && guard.incarnation !== identity.incarnation) {
      throw new CodedError('vm/not-running', `${vm}: its VMM is of another incarnation`);
    }
    return { identity, guard };
  }

  /** Runs a command of the QEMU guest agent. Failures: vm/unknown, vm/agent. */
  async askAgent<T = unknown>(vm: VmName, command: string, options?: AgentOptions<T>): Promise<T> {
    if ((await this.spec(vm)).guestAgent !== true) {
      throw new CodedError('vm/agent', `${vm} has no channel for a guest agent`);
    }
    return askGuestAgent(this.paths(vm).agentSocket, command, options);
  }

  /** Like `inspect`, with what preflight needs from the VM's files. */
  async describe(vm: VmName): Promise<RunningVm> {
    requireRestoreComplete(vm, this.paths(vm));
    const running = await this.inspect(vm);
    await this.#keepFirmware(vm);
    const [bootFiles, disks] = await Promise.all([
      describeBootFiles(this.paths(vm), running.boot),
      Promise.all(running.disks.map((disk) => this.#measured(vm, disk))),
    ]);
    return { ...running, bootFiles, disks, accelerator: this.#config.accelerator };
  }

  /** Compressed qcow2 clusters arrive uncompressed, so the size of the file is not enough. */
  async #measured(vm: VmName, disk: RunningDisk): Promise<RunningDisk> {
    if (disk.format === 'raw' || disk.allocatedBytes === undefined) return disk;
    const { uid } = await this.identity(vm);
    const tool = imageContext(this.#config, { paths: this.paths(vm), uid });
    const requiredBytes = await measureQcow2(diskPath(this.paths(vm), disk.name), tool)
      .catch(() => disk.sizeBytes);
    return { ...disk, allocatedBytes: Math.max(disk.allocatedBytes, requiredBytes) };
  }

  /** Earlier versions ran VMs on the host's firmware file, which an upgrade may replace. */
  async #keepFirmware(vm: VmName): Promise<void> {
    if (!usesUefi((await this.spec(vm)).boot)) return;
    const [{ qmp }, { uid }] = await Promise.all([this.monitor(vm), this.identity(vm)]);
    await keepRunningFirmware(qmp, { paths: this.paths(vm), uid });
  }

  /** Describes the VM as its VMM reports it. Failures as `monitor`. */
  async inspect(vm: VmName): Promise<RunningVm> {
    const { identity, guard } = await this.#living(vm);
    const { qmp } = await this.monitor(vm);
    if (identity.incarnation === null) throw new CodedError('vm/not-running', vm);
    const spec = await this.spec(vm);
    return describeRunning(await readFacts(qmp, addedCpuFlags(spec)), {
      host: this.#config.host,
      incarnation: identity.incarnation,
      vmmPid: guard.vmmPid,
      qemuVersion: qmp.greeting.version,
      spec,
      generationId: await readGenerationId(spec, this.paths(vm)),
    });
  }

  /** Takes a VMM's first inspection, which is slow, out of its next migration. */
  async inspectAhead(vm: VmName): Promise<void> {
    if (!wasInspected((await this.monitor(vm)).qmp)) await this.inspect(vm);
  }

  /**
   * Records durably under which epoch the image runs from now on, once Started is in the ledger.
   * It may be awaited after `cont`: a stamp that stayed too old only makes the image be refused, so
   * its two flushes need not lengthen the blackout; one that is too new would be a lie. Failure:
   * vm/unknown.
   */
  async stampImage(options: { readonly vm: VmName; readonly epoch: number }): Promise<void> {
    const identity = await this.identity(options.vm);
    await writeIdentity(this.paths(options.vm), { ...identity, imageStamp: options.epoch });
  }

  /** Restarts links to shared volumes that died under a live VMM. Failure: vm/unknown. */
  async mendVolumes(vm: VmName): Promise<readonly string[]> {
    const [spec, { uid }] = await Promise.all([this.spec(vm), this.identity(vm)]);
    return mendLinks({ config: this.#config.volumes, vm, spec, paths: this.paths(vm), uid });
  }

  /**
   * Lets the VMM connect to a socket of ours below its `run/` directory, or anywhere else that it
   * can reach; the data plane makes such sockets for mirrors and device state.
   */
  async admitToSocket(
    options: { readonly vm: VmName; readonly socketPath: string },
  ): Promise<void> {
    const { uid, gid } = await this.identity(options.vm);
    // The directory is the VMM's: a link put in our socket's place must not be followed.
    await lchown(options.socketPath, uid, gid);
  }

  /**
   * Asks the guest to shut down, kills the VMM after the grace period, and resolves when it is
   * reaped. Returns whether the guest shut down by itself. No effect without a VMM.
   */
  async stopVm(options: {
    readonly vm: VmName;
    readonly graceMs?: number;
  }): Promise<{ readonly byGuest: boolean }> {
    const { vm } = options;
    const guard = await readGuard(this.paths(vm));
    if (guard === null || !(await isVmmAlive(guard))) return { byGuest: true };
    const graceMs = options.graceMs ?? stopGraceMsDefault;
    if (graceMs > 0) {
      try {
        const monitor = await this.monitor(vm);
        const untilOff = () => awaitReaped(this.paths(vm), guard, graceMs);
        if (await this.#watcher?.powerOff(vm, monitor, graceMs)) await untilOff();
        else await pressPowerButton(monitor.qmp, untilOff);
        await this.#afterExit(vm);
        return { byGuest: true };
      } catch (error) {
        this.#log.info({ vm, why: String(error) }, 'the guest did not shut down in time');
      }
    }
    // The monitor also fails when the guest has just shut down.
    return { byGuest: isGuestPowerOff(await this.killVm(vm)) };
  }

  /**
   * Ends the VMM at once and resolves when it is reaped: the proof that Restart and Declined need.
   * Its memory image is gone after it, if no `heir` takes it away. Without a VMM nothing happens.
   * Failure: vmm/timeout.
   */
  async killVm(vm: VmName, heir?: Heir): Promise<VmmExit | null> {
    const exit = await killAndReap(this.paths(vm));
    const remains = heir === undefined ? null : await remainsOf(this.paths(vm));
    if (remains !== null) await heir?.(remains);
    await this.#afterExit(vm);
    return exit;
  }

  /** Pid of the live VMM, or null. Avoids the monitor, which a page fault may block. */
  async vmmPid(vm: VmName): Promise<number | null> {
    const guard = await readGuard(this.paths(vm));
    return guard !== null && (await isVmmAlive(guard)) ? guard.vmmPid : null;
  }

  /** Removes the post-copy journal of a settled migration. Idempotent. */
  async forgetArrivals(vm: VmName): Promise<void> {
    const identity = await readIdentity(this.paths(vm));
    if (identity?.memoryPath != null) await rm(arrivalsPath(identity.memoryPath), { force: true });
  }

  /** Memory and taps of a VMM that is gone. Disks stay. */
  async #afterExit(vm: VmName): Promise<void> {
    this.#connections.forget(vm);
    await endLinks(this.paths(vm));
    await Promise.all([
      readIdentity(this.paths(vm)).then(removeMemory),
      readSpec(this.paths(vm)).then((spec) => Promise.all((spec?.nics ?? []).map(async (nic) => {
        await removeTap(this.tapName(vm, nic.name));
        await removeLimiter(this.tapName(vm, nic.name), nic);
      }))),
    ]);
  }

  /**
   * Ends the VMM and removes everything of the VM on this host, disks included, but what `heir`
   * takes away once the VMM is reaped. Idempotent.
   */
  async deleteVm(vm: VmName, heir?: Heir): Promise<void> {
    await this.#remove(vm, (paths) => removeVmDirectory(this.#config.vmsDirectory, paths), heir);
  }

  /** Like `deleteVm`, but keeps the directory for an operator, and returns its new path. */
  async setVmAside(vm: VmName): Promise<string> {
    let keptPath = '';
    await this.#remove(vm, async (paths) => {
      await dropVault(paths);
      // The link would lead to the key of the next VM of this name.
      await rm(paths.vault, { force: true });
      keptPath = await moveToUnclaimed(paths);
    });
    this.#log.warn({ vm, keptPath }, 'its files are kept; delete them if they are not needed');
    return keptPath;
  }

  async #remove(
    vm: VmName, dispose: (paths: VmPaths) => Promise<void>, heir?: Heir,
  ): Promise<void> {
    const remove = async (): Promise<void> => {
      await this.killVm(vm, heir);
      const restore = await readRestoreRecord(this.paths(vm)).catch(() => null);
      if (restore !== null) await this.#points?.release(this.paths(vm), restore);
      await dispose(this.paths(vm));
    };
    await (this.#watcher?.aroundRemoval(vm, remove) ?? remove());
    await this.isolatedSegments.prune();
    this.#log.info({ vm }, 'vm removed from this host');
  }

  /** Sets aside the disks with internal snapshots of a VM that has migrated away. */
  async keepSnapshots(remains: VmRemains): Promise<void> {
    const kept = await keepSnapshotDisks(this.#config.vmsDirectory, remains);
    if (kept.length > 0) this.#log.warn({ vm: remains.vm, kept }, 'disks with snapshots are kept');
  }

  /** Exit status of the VM's last VMM; null while it lives or if none was recorded. */
  async lastExit(vm: VmName): Promise<VmmExit | null> {
    return readExit(this.paths(vm));
  }

  /** Resolves with how the VMM ended; rejects with vmm/timeout after `timeoutMs`. */
  async waitExit(
    options: { readonly vm: VmName; readonly timeoutMs: number },
  ): Promise<VmmExit | null> {
    const guard = await readGuard(this.paths(options.vm));
    return guard === null ? null : awaitReaped(this.paths(options.vm), guard, options.timeoutMs);
  }

  /**
   * End of what the guest wrote to its serial console; '' when there is nothing. The file is the
   * VMM's own: read it only through this, which follows no link. Failure: vm/unknown.
   */
  async consoleTail(options: { readonly vm: VmName; readonly bytesMax: number }): Promise<string> {
    await this.identity(options.vm);
    const paths = this.paths(options.vm);
    const tail = await readTail(paths.serialLog, options.bytesMax);
    const restBytes = Math.max(0, options.bytesMax - Buffer.byteLength(tail));
    return await readTail(previousLog(paths, paths.serialLog), restBytes) + tail;
  }

  /** All VMs with a directory here. */
  names(): Promise<readonly VmName[]> {
    return listVmDirectories(this.#config.vmsDirectory);
  }

  watchDisks(watcher: DiskWatcher): void {
    this.#watcher = watcher;
  }

  /** All VMs with a directory here and the state of their VMMs. */
  async list(): Promise<readonly VmOnHost[]> {
    return Promise.all(
      (await listVmDirectories(this.#config.vmsDirectory)).map((vm) => this.look(vm)),
    );
  }

  /** VMs with a live VMM. Queries no VMM, so that an unresponsive one blocks nothing. */
  async living(): Promise<readonly VmName[]> {
    const all = await listVmDirectories(this.#config.vmsDirectory);
    const alive = await Promise.all(all.map(async (vm) => {
      const guard = await readGuard(this.paths(vm)).catch(() => null);
      return guard !== null && (await isVmmAlive(guard));
    }));
    return all.filter((_, index) => alive[index]);
  }

  /** Sets the listener for a VMM closing its monitor, which nearly always means that it exited. */
  onVmmGone(listener: (vm: VmName) => void): void {
    this.#onVmmGone = listener;
  }

  /**
   * State of one VM: `absent` without a directory, `stopped` without a VMM, `failed` when the VMM
   * is unresponsive.
   */
  async look(vm: VmName): Promise<VmOnHost> {
    const identity = await readIdentity(this.paths(vm)).catch(() => null);
    if (identity === null) return { vm, runState: 'absent', incarnation: null, vmmPid: null };
    const { incarnation } = identity;
    try {
      const { guard } = await this.#living(vm);
      const runState = await (await this.monitor(vm)).runState().catch((): VmRunState => 'failed');
      return { vm, runState, incarnation, vmmPid: guard.vmmPid };
    } catch (error) {
      const stopped = error instanceof CodedError && error.code === 'vm/not-running';
      return { vm, runState: stopped ? 'stopped' : 'failed', incarnation, vmmPid: null };
    }
  }

  /** Lists crash leftovers. Check the ledger before removing one. */
  orphans(): Promise<readonly Orphan[]> {
    return findOrphans(this.#config);
  }

  /** Adopts the VMMs that outlived the previous runner. Removes nothing. */
  async adopt(): Promise<Adoption> {
    const adoption = await adoptVms(this.#config, (vm) => this.look(vm));
    const { running, stopped, orphans } = adoption;
    // The runner may have died while a VMM was raised for its blackout, or its guest was slowed.
    await Promise.allSettled(running.flatMap(({ vmmPid }) =>
      (vmmPid === null ? [] : [calmVmm(vmmPid), releaseVcpus(vmmPid)])));
    await Promise.allSettled(running.filter(({ runState }) => runState === 'running')
      .map(({ vm }) => this.#keepFirmware(vm)));
    this.#log.info({ running: running.length, stopped: stopped.length, orphans }, 'vms adopted');
    return adoption;
  }

  /** Disconnects from all VMMs; they keep running. */
  close(): void {
    this.#connections.close();
  }
}
