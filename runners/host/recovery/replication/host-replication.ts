/**
 * Replication on one host: a Replicator for each VM that has files here, fed by the ledger, and the
 * hooks by which starts, stops and migrations keep a VM's chain of points unbroken.
 */
import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { CodedError, type FailureCode } from '../../../../contracts/failures.ts';
import type { MigrationId, VmName } from '../../../../contracts/identity.ts';
import { replicatingHost } from '../../../../contracts/libvirt/residence.ts';
import type { Ledger, VmEntry } from '../../../../contracts/ownership.ts';
import type {
  GroupStep, PointOrder, ProtectionCheck, ReplicationStatus, TakenPoint,
} from '../../../../contracts/recovery/protection.ts';
import type { Point, RepositoryEntry } from '../../../../contracts/recovery/repository.ts';
import { sharedDisks, type VmSpec } from '../../../../contracts/runner.ts';
import { pollUntil } from '../../../../lib/poll.ts';
import {
  decryptSecrets, findRepository, limitedRepositoryOf,
} from '../../../../lib/repository/registry.ts';
import type { Repository } from '../../../../lib/repository/repository.ts';
import { isRenewal } from '../../../../lib/repository/succession.ts';
import { onMachine } from '../../../../lib/repository/usability.ts';
import type { DiskWatcher, Hypervisor } from '../../../hypervisor/hypervisor.ts';
import { pressPowerButton } from '../../../hypervisor/qmp/power-button.ts';
import { statusReply } from '../../../hypervisor/qmp/replies.ts';
import type { VmMonitor } from '../../../hypervisor/vm-monitor.ts';
import type { HostGates } from '../../fencing/vm-gates.ts';
import type { HostForecasts } from '../../forecast/host-forecasts.ts';
import { renewBranch, usableBranch } from './branch-renewal.ts';
import { accepted } from './capture-session.ts';
import { ChainChecks } from './chain-checks.ts';
import { unlessAborted } from './disk-capture.ts';
import { GroupCut } from './group-cut.ts';
import { interrupted, type Replicator, type ReplicatorParts, type Request } from './replicator.ts';
import { requireFormat } from './required-format.ts';
import { RiskSurveys } from './risk-surveys.ts';
import { forgetCleanStop, readCleanStop, recordCleanStop, takenPoint } from './vm-files.ts';
import { switchoverMark, VmmReplicator } from './vmm-replicator.ts';

const tickEveryMs = 100;
const scanEveryMs = 2_000;
const upkeepEveryMs = 5_000;
/** A stop waits this long for its closing point, which is otherwise read from the files later. */
const closingMsMax = 20_000;

export interface ReplicationOptions extends Pick<ReplicatorParts, 'host' | 'log'> {
  readonly hypervisor: Hypervisor;
  readonly ledger: Pick<Ledger, 'readVm' | 'watchVm' | 'listRepositories'>;
  readonly payloadKeysPath: string | null;
  readonly stateDir: string;
  readonly gates: Pick<HostGates, 'pause'>;
  readonly forecasts?: Pick<HostForecasts, 'pointStored' | 'rpoRisk'>;
}

interface ReplicationEvents {
  /** The ledger entry of a VM that has files here, and each change of it. */
  entry: [vm: VmName, entry: VmEntry | null];
  /** It has no files here any more, and its name may never be used again. */
  left: [vm: VmName];
  point: [point: TakenPoint];
  /** A caller has got its point, and may ask for the status next. */
  requestedPoint: [];
  failure: [code: FailureCode, vm: VmName];
}

export class HostReplication implements DiskWatcher {
  readonly events = new EventEmitter<ReplicationEvents>();
  readonly #options: ReplicationOptions;
  readonly #replicators = new Map<VmName, VmmReplicator>();
  /** Those of libvirt's domains, which `HostDomains` feeds with their entries. */
  readonly #attached = new Map<VmName, Replicator>();
  #attach: (entry: VmEntry) => void = () => {};
  readonly #watches = new Map<VmName, AbortController>();
  readonly #repositories = new Map<string, RepositoryEntry>();
  /** By VM, the last entry with its keys. */
  readonly #opened = new Map<string, RepositoryEntry>();
  readonly #groupCuts = new Map<VmName, GroupCut>();
  readonly #chains = new ChainChecks((name, id) => this.openRepository(name, id));
  readonly #risks = new RiskSurveys(({ repository, id }) => this.openRepository(repository, id));
  #timers: readonly NodeJS.Timeout[] = [];

  constructor(options: ReplicationOptions) {
    this.#options = options;
    options.hypervisor.watchDisks(this);
  }

  start(): void {
    const scan = (): void => void this.#scan().catch((error: unknown) => {
      this.#options.log.error({ error: String(error) }, 'listing the VMs failed');
    });
    const tick = (): void => this.#all.forEach(([, replicator]) => replicator.tick());
    this.#timers = [
      setInterval(scan, scanEveryMs), setInterval(tick, tickEveryMs),
      this.#upkeep(() => this.#followRepositories()), this.#upkeep(() => this.#checkChains()),
    ];
    scan();
  }

  /** Repeats `work` while this host has a protected VM, but never twice at once. */
  #upkeep(work: () => Promise<void>): NodeJS.Timeout {
    let round: Promise<void> | null = null;
    return setInterval(() => {
      if (!this.#all.some(([, { isActive }]) => isActive)) return;
      round ??= work().catch((error: unknown) => {
        this.#options.log.debug({ error: String(error) }, 'upkeep failed and will be repeated');
      }).finally(() => { round = null; });
    }, upkeepEveryMs);
  }

  async #followRepositories(): Promise<void> {
    for (const entry of await this.#options.ledger.listRepositories()) this.#noteRepository(entry);
  }

  /** A writer keeps the settings with which it was started. */
  #noteRepository(entry: RepositoryEntry): void {
    const known = this.#repositories.get(entry.name) ?? entry;
    this.#repositories.set(entry.name, entry);
    if (isDeepStrictEqual(known, entry) || this.#givesSameAccess(known, entry)) return;
    for (const [, replicator] of this.#all) {
      if (replicator.entry?.protection?.repository === entry.name) replicator.reconnect();
    }
  }

  /** Equal secrets are encrypted differently each time. */
  #givesSameAccess(...entries: [RepositoryEntry, RepositoryEntry]): boolean {
    try {
      const [was, is] = entries.map((one) => [one.url, one.endpoint, one.region, one.bandwidth,
        decryptSecrets(one, this.#options.payloadKeysPath)]);
      return isDeepStrictEqual(was, is);
    } catch {
      // A payload key is missing, which the next writer reports if it needs that key.
      return false;
    }
  }

  async #checkChains(): Promise<void> {
    for (const [vm, replicator] of this.#all) {
      const status = await replicator.status();
      const protection = replicator.entry?.protection;
      if (status === null || protection === undefined) continue;
      await this.#risks.surveyIfDue(status, protection).catch((error: unknown) => {
        this.#options.log.warn({ vm, error: String(error) }, 'the state of maintenance is unknown');
      });
      await this.#chains.checkIfDue(status).catch((error: unknown) => {
        this.#options.log.warn({ vm, error: String(error) }, 'the newest point did not open');
      });
    }
  }

  async #scan(): Promise<void> {
    const known = [...this.#replicators];
    const vms = await this.#options.hypervisor.names();
    for (const vm of vms) this.#of(vm);
    for (const [vm, { isSuspended }] of known) {
      if (!isSuspended && !vms.includes(vm)) void this.#drop(vm);
    }
  }

  get #all(): (readonly [VmName, Replicator])[] {
    return [...this.#replicators, ...this.#attached];
  }

  #partsOf(vm: VmName): ReplicatorParts {
    return {
      ...this.#options, openRepository: (name, id) => this.openRepository(name, id),
      onPoint: (point, { repository, rpoMs }, upload) => {
        this.events.emit('point', point);
        this.#options.forecasts?.pointStored(vm, repository, { ...point, ...upload, rpoMs });
      },
      onFailure: ({ code }) => this.events.emit('failure', code, vm),
    };
  }

  /** Includes a replicator of another kind in ticks, status and requests, until `detach`. */
  attach<One extends Replicator>(vm: VmName, make: (parts: ReplicatorParts) => One): One {
    const replicator = make(this.#partsOf(vm));
    this.#attached.set(vm, replicator);
    return replicator;
  }

  detach(vm: VmName): void {
    this.#attached.delete(vm);
    if (!this.#replicators.has(vm)) this.#forget(vm);
  }

  /** `attach` is called when a request names a domain, which may have no replicator yet. */
  onDomainRequest(attach: (entry: VmEntry) => void): void {
    this.#attach = attach;
  }

  #of(vm: VmName): VmmReplicator {
    const replicator = this.#replicators.get(vm)
      ?? new VmmReplicator(vm, this.#partsOf(vm), this.#options.hypervisor);
    this.#replicators.set(vm, replicator);
    if (!this.#watches.has(vm)) void this.#watch(vm, replicator);
    return replicator;
  }

  /** The entry that the ledger last sent for a VM with files here. */
  lastEntry(vm: VmName): VmEntry | null {
    return (this.#replicators.get(vm) ?? this.#attached.get(vm))?.entry ?? null;
  }

  /** The watch survives outages of the ledger; the next scan replaces one that has failed. */
  async #watch(vm: VmName, replicator: Replicator): Promise<void> {
    const watch = new AbortController();
    this.#watches.set(vm, watch);
    try {
      for await (const entry of this.#options.ledger.watchVm(vm, watch.signal)) {
        replicator.follow(entry);
        this.events.emit('entry', vm, entry);
      }
    } catch (error) {
      this.#options.log.warn({ vm, error: String(error) }, 'following the ledger failed');
    } finally {
      if (this.#watches.get(vm) === watch) this.#watches.delete(vm);
    }
  }

  /** The replicator, once it has seen what the ledger holds now. */
  async #current(vm: VmName): Promise<Replicator> {
    const { hypervisor, ledger, host } = this.#options;
    const entry = await ledger.readVm(vm);
    if (entry?.libvirt?.host === host) this.#attach(entry);
    const replicator = (entry?.libvirt?.host === host ? this.#attached.get(vm) : undefined)
      ?? await hypervisor.identity(vm).then(() => this.#of(vm), (error: unknown) => {
        throw new CodedError('ownership/refused', `${vm} is not on ${host}`, error);
      });
    const isCurrent = await pollUntil(
      async () => isDeepStrictEqual(await ledger.readVm(vm), replicator.entry),
      { timeoutMs: scanEveryMs, intervalMs: 20 });
    if (isCurrent === null) throw interrupted(`the ledger entry of ${vm} keeps changing`);
    return replicator;
  }

  /** Falls back on the last known settings and keys while the ledger is unreachable. */
  async openRepository(name: string, vm: string): Promise<Repository> {
    const entry = await this.#readRepository(name, vm).catch((error: unknown) => {
      const known = this.#opened.get(vm);
      const isOutage = error instanceof CodedError && error.code === 'ownership/unreachable';
      if (isOutage && known?.name === name) return known;
      throw error;
    });
    return limitedRepositoryOf(entry, this.#options);
  }

  async #readRepository(name: string, vm: string): Promise<RepositoryEntry> {
    const { vmShares: given, ...settings } = await findRepository(this.#options.ledger, name, vm);
    this.#noteRepository(settings);
    // The source of a migration may store its last point when the ledger gives it no more keys.
    const known = this.#opened.get(vm);
    const vmShares = given ?? (known?.secrets === settings.secrets ? known.vmShares : undefined);
    const entry = { ...settings, ...vmShares && { vmShares } };
    const isHere = this.#replicators.has(vm as VmName) || this.#attached.has(vm as VmName);
    if (isHere) this.#opened.set(vm, entry);
    return entry;
  }

  /** See ReplicationHostActivities. */
  async check(input: ProtectionCheck, signal: AbortSignal): Promise<{ branch: string }> {
    const { vm, unique, protection: { repository, branch } } = input;
    const replicator = await this.#current(vm);
    if (replicator instanceof VmmReplicator) await (await replicator.captureOfVmm())?.bitmaps();
    // An edge host learns of a repository only once it protects one of its VMs.
    const known = await this.#options.ledger.listRepositories();
    if (!known.some(({ name }) => name === repository)) return { branch };
    const store = (await this.openRepository(repository, input.protection.id)).withSignal(signal);
    await store.check().catch((error: unknown) => { throw onMachine(this.#options.host, error); });
    await requireFormat(store, input.protection);
    const { entry } = replicator;
    return unique === undefined || entry === null ? { branch }
      : { branch: await usableBranch(store, entry, { ...input, unique }) };
  }

  /** See ReplicationHostActivities. */
  async renewBranch(input: Required<ProtectionCheck>, signal: AbortSignal) {
    const { vm, protection: { repository } } = input;
    const readEntry = async (): Promise<VmEntry> => {
      const { entry } = await this.#current(vm);
      if (entry !== null && replicatingHost(entry) === this.#options.host) return entry;
      throw new CodedError('ownership/refused', `${vm} is not on ${this.#options.host}`);
    };
    const store = (await this.openRepository(repository, input.protection.id)).withSignal(signal);
    return { branch: await this.suspended(vm, () => renewBranch(store, readEntry, input)) };
  }

  /** See `takePoint` of ReplicationHostActivities. */
  async takeCheckedPoint({ vm, ...request }: PointOrder, signal: AbortSignal): Promise<TakenPoint> {
    const point = await this.#takePoint(vm, request);
    const protection = this.lastEntry(vm)?.protection;
    if (protection?.branch !== point.branch) throw interrupted(`the policy of ${vm} has changed`);
    await this.#chains.check(vm, protection.repository, point, signal);
    return point;
  }

  async #takePoint(vm: VmName, request: Omit<Request, 'isExplicit'>): Promise<TakenPoint> {
    const point = await (await this.#current(vm)).attempt({ ...request, isExplicit: true })
      .catch((error: unknown) => { throw onMachine(this.#options.host, error); });
    if (point === null) throw new CodedError('internal', `${vm} got no point`);
    this.events.emit('requestedPoint');
    return takenPoint(point);
  }

  /** See ReplicationHostActivities. */
  stepGroupPoint({ vm, set, step }: GroupStep): Promise<TakenPoint | null> {
    if (step === 'prepare') {
      this.#groupCuts.set(vm, new GroupCut({
        set, pauseNetwork: (during) => this.#options.gates.pause(vm, during),
        takePoint: (quiescer) => this.#takePoint(vm, { quiescer }),
      }));
    }
    const cut = this.#groupCuts.get(vm);
    return cut?.id === set.id ? cut.step(step)
      : Promise.reject(new CodedError('replication/group', `${vm} is not prepared for ${set.id}`));
  }

  async status(): Promise<readonly ReplicationStatus[]> {
    const all = await Promise.all(this.#all.map(([, one]) => one.status()));
    return all.filter((status) => status !== null).map((reported) => {
      const status = this.#chains.judge(this.#risks.judge(reported));
      const isMet = status.missed === null && status.state !== 'stopped';
      const atRisk = isMet ? this.#options.forecasts?.rpoRisk(status.vm) : null;
      return atRisk ? { ...status, atRisk } : status;
    });
  }

  /** Writes a heartbeat to the entry's branch now. Throws if the store is unreachable. */
  confirm({ vm, epoch, protection, libvirt }: VmEntry): Promise<'accepted' | 'sealed'> {
    const { host, hypervisor, stateDir } = this.#options;
    return this.suspended(vm, async () => {
      if (protection === undefined) throw new CodedError('replication/unprotected', vm);
      const store = await this.openRepository(protection.repository, protection.id);
      const open = (branch: string) => store.openWriter({
        vm: protection.id, branch, epoch, details: { host, protection },
        spoolDirectory: libvirt === undefined ? hypervisor.paths(vm).directory : stateDir,
      });
      let opened = await open(protection.branch);
      // The ledger learns of a renewal after the store.
      while (opened.outcome === 'sealed' && isRenewal(opened.seal)) {
        opened = await open(opened.seal.successor);
      }
      if (opened.outcome === 'sealed') return 'sealed';
      await accepted(opened).writer.close();
      return 'accepted';
    });
  }

  /** Runs `work` while replication neither reads the VM's disks nor writes to its branch. */
  suspended<T>(vm: VmName, work: () => Promise<T>): Promise<T> {
    const attached = this.#attached.get(vm);
    return (attached?.entry?.libvirt === undefined ? this.#of(vm) : attached).suspended(work);
  }

  /** Runs `edit`, which gives the VM's VMM that spec, between two points. */
  aroundLiveEdit(vm: VmName, { disks }: VmSpec, edit: () => Promise<void>): Promise<void> {
    const replicator = this.#of(vm);
    return replicator.suspended(async () => {
      const capture = replicator.isActive ? await replicator.captureOfVmm() : null;
      await capture?.tidy();
      // A bitmap grows with its disk, but counts only if every disk has it.
      if (capture !== null && capture.target.disks.length !== disks.length) {
        await capture.forget((await capture.bitmaps()).map(({ mark }) => mark));
      }
      await edit().finally(() => replicator.forgetDisks());
    });
  }

  /** Declares that the files of a stopped VM equal a point, which saves their comparison. */
  async expectDisks(vm: VmName, point: Point): Promise<void> {
    const { hypervisor } = this.#options;
    await recordCleanStop(hypervisor.paths(vm), await hypervisor.spec(vm), point);
    this.#of(vm).wake();
  }

  aroundColdStart(vm: VmName, launch: () => Promise<VmMonitor>): Promise<VmMonitor> {
    const { hypervisor } = this.#options;
    const replicator = this.#of(vm);
    return replicator.suspended(async () => {
      const spec = await hypervisor.spec(vm);
      // Nothing shows whether a shared volume has been written since.
      const clean = sharedDisks(spec).length > 0
        ? null : await readCleanStop(hypervisor.paths(vm), spec);
      const monitor = await launch();
      await Promise.all([forgetCleanStop(hypervisor.paths(vm)), replicator.freeze.forget()]);
      const isWanted = replicator.entry === null || replicator.entry.protection !== undefined;
      if (clean?.isIntact === true && isWanted) await this.#track(vm, clean.mark);
      return monitor;
    });
  }

  /** Without the bitmap the disks are compared, so a failure must not keep the VM from running. */
  async #track(vm: VmName, mark: string): Promise<void> {
    try {
      await (await this.#of(vm).captureOfVmm())?.track(mark);
    } catch (error) {
      this.#options.log.warn({ vm, error: String(error) }, 'the disks will be compared');
    }
  }

  async powerOff(vm: VmName, { qmp }: VmMonitor, graceMs: number): Promise<boolean> {
    const { hypervisor, log } = this.#options;
    const replicator = this.#of(vm);
    const isShutDown = async (): Promise<boolean> =>
      (await qmp.execute('query-status', { reply: statusReply })).status === 'shutdown';
    // An earlier runner may have died at this step.
    if (!replicator.isActive && !await isShutDown()) return false;
    await qmp.execute('set-action', { arguments: { shutdown: 'pause' } });
    const untilOff = () => pollUntil(isShutDown, { timeoutMs: graceMs, intervalMs: 50 });
    if (await pressPowerButton(qmp, untilOff) === null) {
      throw new CodedError('vmm/timeout', `the guest is still running after ${graceMs} ms`);
    }
    const point = await unlessAborted(
      replicator.attempt({ isExplicit: true }), AbortSignal.timeout(closingMsMax),
    ).catch((error: unknown) => {
      log.warn({ vm, error: String(error) }, 'the closing point will be read from the files');
      return null;
    });
    await replicator.suspended(async () => {
      // The VMM may exit before it replies.
      await qmp.execute('quit').catch(() => undefined);
      await hypervisor.waitExit({ vm, timeoutMs: closingMsMax });
      if (point !== null) await this.expectDisks(vm, point);
    });
    return true;
  }

  async aroundRemoval(vm: VmName, remove: () => Promise<void>): Promise<void> {
    const replicator = this.#replicators.get(vm);
    await replicator?.handedOff();
    replicator?.endSwitchover();
    await (replicator?.suspended(remove) ?? remove());
  }

  /** Resolves when the writes up to a switchover are in the repository, or after a timeout. */
  async handedOff(vm: VmName): Promise<void> {
    await this.#replicators.get(vm)?.handedOff();
  }

  async #drop(vm: VmName): Promise<void> {
    const replicator = this.#replicators.get(vm);
    this.#watches.get(vm)?.abort();
    this.#watches.delete(vm);
    this.#replicators.delete(vm);
    if (!this.#attached.has(vm)) this.#forget(vm);
    await replicator?.suspended(async () => replicator.follow(null));
  }

  #forget(vm: VmName): void {
    this.#chains.forget(vm);
    this.#risks.forget(vm);
    for (const map of [this.#groupCuts, this.#opened]) map.delete(vm);
    this.events.emit('left', vm);
  }

  /** Source of a migration: resolves when the VMM holds no snapshot, and takes none until `end`. */
  switchoverOf(vm: VmName): { readonly begin: () => Promise<void>; readonly end: () => void } {
    const replicator = this.#of(vm);
    return { begin: () => replicator.holdForSwitchover(), end: () => replicator.endSwitchover() };
  }

  /** Target of a migration: returns the step that starts tracking once the disks are complete. */
  arrivalOf(vm: VmName, migration: MigrationId): () => Promise<void> {
    const replicator = this.#of(vm);
    // Ahead of the blackout, which has no time for reading files.
    const capture = replicator.captureOfVmm().catch(() => null);
    return async () => {
      const { entry } = replicator;
      if (entry?.protection === undefined || sharedDisks(entry.spec).length > 0) return;
      await (await capture)?.track(switchoverMark(migration)).catch((error: unknown) => {
        this.#options.log.warn({ vm, error: String(error) }, 'the disks will be compared');
      });
    };
  }

  /** The bitmaps stay in the VMMs for the next runner. */
  async close(): Promise<void> {
    this.#timers.forEach(clearInterval);
    const drops = [...this.#replicators.keys()].map((vm) => this.#drop(vm));
    await Promise.race([Promise.all(drops), sleep(scanEveryMs, null, { ref: false })]);
  }
}
