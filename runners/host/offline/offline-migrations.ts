/** Offline migrations from and to this host: their preflight, sessions and incoming connections. */
import { statfs } from 'node:fs/promises';
import type { TLSSocket } from 'node:tls';
import { CodedError, failureReport } from '../../../contracts/failures.ts';
import type { FailureCode, FailureReport } from '../../../contracts/failures.ts';
import { codedErrorOf } from '../../../contracts/foreign-errors.ts';
import type { HostName, VmName } from '../../../contracts/identity.ts';
import { hardwareNeeds, hardwareObstacle } from '../../../contracts/guest/hardware.ts';
import { limits } from '../../../contracts/limits.ts';
import type { CopyInput, StepInput } from '../../../contracts/migration.ts';
import type { OfflineStats, StoppedVm } from '../../../contracts/migration/offline.ts';
import { sharedDisks } from '../../../contracts/runner.ts';
import { formatBytes } from '../../../contracts/units.ts';
import { withdrawPermit } from '../../edge/boot-permit.ts';
import { keepInstalledFirmware, usesUefi } from '../../hypervisor/boot-files.ts';
import { requireRestoreComplete } from '../../hypervisor/disk/restore-record.ts';
import type { HostContext } from '../host-context.ts';
import { volumeObstacles } from '../incoming/observe-target.ts';
import { readEntry } from '../migration/ledger-steps.ts';
import type { VmMutex } from '../vm/vm-mutex.ts';
import type { VmOperations } from '../vm/vm-operations.ts';
import { FileLink } from './file-link.ts';
import { expectedEntry, receiveVm } from './offline-arrival.ts';
import { OfflineCopy, type StoppedFiles } from './offline-copy.ts';
import { dataBytesOf, filesOf, mapFiles } from './vm-files.ts';

const offerTimeoutMs = 10_000;

export class OfflineMigrations {
  readonly #context: HostContext;
  readonly #mutex: VmMutex;
  readonly #vms: VmOperations;
  readonly #copies = new Map<VmName, OfflineCopy>();
  readonly #arrivals = new Map<VmName, FileLink>();

  constructor(context: HostContext, mutex: VmMutex, vms: VmOperations) {
    this.#context = context;
    this.#mutex = mutex;
    this.#vms = vms;
  }

  has(vm: VmName): boolean {
    return this.#copies.has(vm) || this.#arrivals.has(vm);
  }
  get count(): number {
    return this.#copies.size + this.#arrivals.size;
  }
  /** The outgoing session of this migration, if it runs. */
  session({ vm, migration }: StepInput): OfflineCopy | undefined {
    const copy = this.#copies.get(vm);
    return copy?.step.migration === migration ? copy : undefined;
  }

  async inspect(vm: VmName): Promise<StoppedVm> {
    const { spec, files } = await this.#mapStopped(vm);
    return { spec, dataBytes: dataBytesOf(files) };
  }

  /**
   * The mutex waits for a start or stop that is under way. Once the migration is open, the ledger
   * refuses further starts, so the files cannot change.
   */
  #mapStopped(vm: VmName): Promise<StoppedFiles> {
    const { hypervisor, config, host, log } = this.#context;
    return this.#mutex.take(vm, async () => {
      const { runState } = await hypervisor.look(vm);
      if (runState === 'absent') throw new CodedError('host/files', `${vm} is not on ${host}`);
      if (runState !== 'stopped') {
        throw new CodedError('ownership/refused',
          `${vm} is still ${runState} on ${host}; finish \`novacron vm stop ${vm}\` first`);
      }
      const entry = await this.#vms.ownEntry(vm);
      await hypervisor.keys.unlock(vm);
      const [spec, { uid }] = await Promise.all([hypervisor.spec(vm), hypervisor.identity(vm)]);
      // The files travel as they are, so the key that the target gets must open them.
      if (spec.encrypted) await hypervisor.keys.requireCurrent(vm);
      else if (entry.spec.encrypted) {
        throw new CodedError('input/invalid',
          `the files of ${vm} are not encrypted yet; start it once, which encrypts them`);
      }
      const paths = hypervisor.paths(vm);
      requireRestoreComplete(vm, paths);
      await withdrawPermit(paths);
      if (usesUefi(spec.boot)) {
        await keepInstalledFirmware({ ...config, host, logger: log }, spec.boot, { paths, uid });
      }
      return { spec, files: await mapFiles(filesOf(paths, spec), config) };
    });
  }

  /** Checks all that a later start needs from this host, except free memory. */
  async check(
    { vm, stopped: { spec, dataBytes } }: StepInput & { readonly stopped: StoppedVm },
  ): Promise<readonly FailureReport[]> {
    const { config, host, facts, offer, baselines, world, ledger } = this.#context;
    const [entry, hosts, disk, kept] = await Promise.all([
      readEntry(world, vm), ledger.listHosts(), statfs(config.stateDir), baselines.heldBytes()]);
    if (entry?.owner === host) return [failureReport('migration/same-host', `${vm} is on ${host}`)];
    const disks = sharedDisks(spec).map(({ name, volume }) => ({ name, shared: volume }));
    const volumes = await volumeObstacles(this.#context, { name: vm, disks }, entry);
    const segment = spec.nics.find((nic) => !facts.segments.includes(nic.segment))?.segment;
    const neededBytes = dataBytes + limits.diskReserveBytes;
    const freeBytes = disk.bavail * disk.bsize + kept.disk;
    const lack = hardwareObstacle(hardwareNeeds(spec), facts);
    const checks: readonly (readonly [isRefused: boolean, FailureCode, string])[] = [
      [!facts.machineTypes.includes(spec.machineType), 'preflight/machine',
        `QEMU ${facts.qemuVersion} on ${host} has no ${spec.machineType}`],
      [!offer.cpu.models.includes(spec.cpuModel), 'preflight/cpu',
        `QEMU ${facts.qemuVersion} on ${host} has no CPU model ${spec.cpuModel}`],
      [lack !== null, 'preflight/device', `${host} ${lack}`],
      [volumes.length > 0, 'preflight/volume', `${volumes.join('; ')} (${vm} from ${host})`],
      [neededBytes > freeBytes, 'preflight/disk',
        `${formatBytes(neededBytes)} needed, ${formatBytes(freeBytes)} free on ${host}`],
      [segment !== undefined, 'preflight/segment', `${host} does not carry ${segment}`],
      [hosts.some((one) => one.facts.name === host && one.cordoned), 'host/cordoned', host],
    ];
    return checks.filter(([isRefused]) => isRefused)
      .map(([, code, detail]) => failureReport(code, detail));
  }

  /**
   * Starts the copy, or joins the one that runs. A retry starts none: only the workflow knows the
   * pause and the limits that were set since the first attempt.
   */
  async copy(input: CopyInput, isRetry = false): Promise<OfflineStats | null> {
    const { vm } = input;
    const running = this.session(input);
    if (running !== undefined) return running.result;
    if (isRetry) throw new CodedError('runner/session-lost', `the copy of ${vm}`);
    const copy = new OfflineCopy(this.#context, input, () => this.#mapStopped(vm));
    this.#copies.set(vm, copy);
    return copy.result.finally(() => {
      if (this.#copies.get(vm) === copy) this.#copies.delete(vm);
    });
  }

  /** Serves a connection from a source. */
  async receive(socket: TLSSocket, source: HostName): Promise<void> {
    const link = new FileLink(socket);
    try {
      await this.#receive(link, source);
      await link.finish({ kind: 'committed' });
    } catch (error) {
      const { code, detail } = codedErrorOf(error);
      this.#context.log.warn({ source, code, detail }, 'an incoming offline copy failed');
      await link.finish({ kind: 'failed', code, detail });
    }
  }

  async #receive(link: FileLink, source: HostName): Promise<void> {
    const timer = setTimeout(() => link.close(), offerTimeoutMs);
    const offer = await link.next().finally(() => clearTimeout(timer));
    if (offer.kind !== 'offer') throw new CodedError('link/refused', 'expected an offer');
    const { vm } = await expectedEntry(this.#context, offer, source);
    // An earlier attempt may hold the mutex while it waits on a dead connection.
    this.#arrivals.get(vm)?.close();
    this.#arrivals.set(vm, link);
    try {
      await this.#mutex.take(
        vm, () => receiveVm(this.#context, this.#vms, { link, offer, source }));
    } finally {
      if (this.#arrivals.get(vm) === link) this.#arrivals.delete(vm);
    }
  }

  /** At runner exit. The next runner resumes the copy. */
  close(): void {
    const reason = new CodedError('link/lost', 'the runner is stopping');
    for (const copy of this.#copies.values()) copy.stop(reason);
    for (const link of this.#arrivals.values()) link.close();
  }
}
