/**
 * Hosts without VMMs for the workflow tests: a real ledger (in memory, real rules, real signatures)
 * and host operations that only keep books. Faults are set by step name.
 */
import type { TimeRange } from '../../../contracts/forecast/forecast.ts';
import type { WindowQuestion } from '../../../contracts/forecast/history.ts';
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { VmSteps } from '../../../activities/host-activities.ts';
import type { CheckProgress, VerificationReport } from '../../../contracts/migration/verification.ts';
import { CodedError, failureReport } from '../../../contracts/failures.ts';
import type { FailureCode } from '../../../contracts/failures.ts';
import type { GossipedHost } from '../../../contracts/host-capacity.ts';
import { hostName, incarnation, vmName } from '../../../contracts/identity.ts';
import type { HostName, Incarnation, MigrationId, VmName } from '../../../contracts/identity.ts';
import type {
  CopyInput, LateStats, SessionOutcome, SessionProgress, StepInput,
} from '../../../contracts/migration.ts';
import type { SourceProbe } from '../../../contracts/migration/plan.ts';
import type {
  Ledger, LedgerEvent, SiteTenure, TransferRecord, VmEntry,
} from '../../../contracts/ownership.ts';
import type { OwnSite } from '../../../contracts/sites/ownership.ts';
import type { RunningVm, VmSpec } from '../../../contracts/runner.ts';
import { untilNear } from '../../../runners/host/migration/progress/until-near.ts';
import { awaitsSettle } from '../../../runners/host/migration/source/source-decision.ts';
import { signDeclined, signTransferRecord } from '../../../runners/ownership/signing.ts';
import { systemMoment } from '../../../runners/ledger/core.ts';
import { openLocalLedger } from '../../../runners/testing/local-ledger.ts';
import type { LocalLedger } from '../../../runners/testing/local-ledger.ts';

/** Called before a step; throw to fail it, wait to delay it. */
export type Fault = (step: { readonly vm: VmName }, host: HostName) => Promise<void> | void;

interface Session {
  readonly step: StepInput;
  progress: SessionProgress;
  paused: boolean;
  cancelledBy: string | null;
  bandwidth: number;
  deadlineMs: number;
  readonly done: Promise<SessionOutcome>;
  /** As if its runner had died. */
  readonly fail: (error: CodedError) => void;
  attempts: number;
  copyMs: number;
}

const gate = { address: '198.18.2.1', port: 1 };

/** What a source says that a move would be like. */
export const surveyed: SourceProbe = {
  memoryBytes: 200e6, diskBytes: 0, gaps: [],
  writes: { watchedMs: 3_000, dirtyBytesPerSecond: 20e6, workingSetBytes: 40e6 },
  link: { bytesPerSecond: 100e6, from: 'measured', ageMs: 0 }, sendBytesPerSecond: 100e6,
  prediction: { outlook: 'ends', totalMs: 2_300, downtimeMs: 45 },
};

export class FakeDatacentre {
  readonly ledger: LocalLedger;
  readonly control: ReturnType<LocalLedger['as']>;
  readonly hosts: readonly HostName[];
  /** Where vCPUs of each VM run now; two entries for one VM is the worst that can happen. */
  readonly running = new Map<VmName, Map<HostName, Incarnation>>();
  readonly prepared = new Set<string>();
  /** What a target has set aside for the next hand-over of a move. */
  readonly aside = new Set<string>();
  /** What each host has heard of the others. */
  readonly heard = new Map<HostName, readonly GossipedHost[]>();
  /** Source images by `HOST:PATH`. */
  readonly images = new Map<string, { format: string; virtualBytes: number }>();
  readonly files = new Set<string>();
  readonly sessions = new Map<MigrationId, Session>();
  readonly faults = new Map<string, Fault>();
  /** Every call in order, `host step`. */
  readonly calls: string[] = [];
  /** VMs in the order in which they were handed over. */
  readonly switched: VmName[] = [];
  /** Sessions at a time that have not handed over, at most. */
  copyingMax = 0;
  /** Length of the memory copy, ms of real time. */
  copyMs = 50;
  /** How long ago a source claims to have read the ledger when it reports a switchover. */
  confirmationAgeMs = 0;
  /** A source's answer to whether a migration waits for the next window. */
  forecastWindow: (question: WindowQuestion) => TimeRange | null = () => null;
  /** What a source says at its release that it has sent in all. */
  late: LateStats | null = null;
  /** What a target's check finds; null: it answers as runners did that knew no check. */
  damage: VerificationReport | null = null;
  /** How far a target's check says it is. */
  check: CheckProgress | null = null;
  /** What a target says that has become of the VM since its start. */
  since: FailureCode | null = null;
  /** What every target says that it would refuse. */
  obstacles: readonly FailureCode[] = [];
  disks = 0;
  /** Disks of new VMs are on a volume server. */
  shared = false;
  /** This datacentre in a group of sites. */
  site: OwnSite | null = null;
  /** Of new VMs. */
  failover: VmSpec['failover'] = 'none';
  memoryBytes = 256 * 2 ** 20;
  readonly #keys: ReadonlyMap<HostName, KeyObject>;
  readonly #gone = new Set<HostName>();
  /** How far the ledger's clock is ahead of ours. */
  readonly #clock: { aheadMs: number };
  /** Without them, a test that is slow finds every host silent. */
  readonly #heartbeats = setInterval(() => void this.#say(), 500).unref();

  private constructor(
    ledger: LocalLedger, keys: ReadonlyMap<HostName, KeyObject>, clock: { aheadMs: number },
  ) {
    this.#clock = clock;
    this.ledger = ledger;
    this.control = ledger.as({ role: 'control', name: 'control' });
    this.hosts = [...keys.keys()];
    this.#keys = keys;
  }

  static async open(names: readonly string[] = ['host-a', 'host-b', 'host-c']): Promise<FakeDatacentre> {
    const clock = { aheadMs: 0 };
    const ledger = await openLocalLedger({ dir: null, siteLeaseMs: () => 30_000, now: () => {
      const { wallMs, steadyMs } = systemMoment();
      return { wallMs: wallMs + clock.aheadMs, steadyMs: steadyMs + clock.aheadMs };
    } });
    const keys = new Map<HostName, KeyObject>();
    const control = ledger.as({ role: 'control', name: 'control' });
    for (const [index, name] of names.entries()) {
      const pair = generateKeyPairSync('ed25519');
      keys.set(hostName(name), pair.privateKey);
      const [verdict] = await control.propose([{
        kind: 'join-host',
        publicKeyPem: pair.publicKey.export({ type: 'spki', format: 'pem' }).toString(),
        facts: {
          version: 1, name, migrationAddress: `198.18.2.${11 + index}`, peerPort: 7001,
          lanePort: 7002, segments: ['lab'], accelerator: 'tcg', qemuVersion: '7.2.0',
          machineTypes: ['pc-i440fx-7.2'], kernelRelease: '6.18.0', memoryBytes: 2 ** 33,
          diskFreeBytes: 2 ** 33, cpuFlags: [], features: ['direct-engine', 'offline-migration'],
        },
      }]);
      if (verdict?.accepted !== true) throw new Error(JSON.stringify(verdict));
    }
    return new FakeDatacentre(ledger, keys, clock);
  }

  async #say(): Promise<void> {
    await Promise.all(this.hosts.filter((host) => !this.#gone.has(host)).map((host) => {
      const silence = { kind: 'renew', vm: vmName('nothing'), epoch: 1 } as const;
      return this.ledger.as({ role: 'host', name: host }).propose([silence]).catch(() => undefined);
    }));
  }

  /** Nothing of a host runs any more, and the ledger has not heard it for so long. */
  async lose(host: HostName, silentForMs = 30_000): Promise<void> {
    await this.#say();
    this.#gone.add(host);
    for (const at of this.running.values()) at.delete(host);
    this.#clock.aheadMs += silentForMs;
    await this.#say();
  }

  /** A host that was lost is heard from again. */
  async findAgain(host: HostName): Promise<void> {
    this.#gone.delete(host);
    await this.#say();
  }

  spec(name: string): VmSpec {
    return {
      version: 1, name: vmName(name), vcpuCount: 1, memoryBytes: this.memoryBytes,
      machineType: 'pc-i440fx-7.2', cpuModel: 'qemu64',
      disks: Array.from({ length: this.disks }, (_, index) => ({
        name: `disk${index}`, format: 'raw' as const, sizeBytes: 2 ** 20, sourceImage: null,
        volume: this.shared ? {
          kind: 'shared' as const, name: `${name}-${index}`,
          server: { name: 'store', address: '198.18.0.3', port: 7500 },
        } : 'local' as const,
      })),
      nics: [], failover: this.failover,
      boot: { kind: 'kernel', kernel: '/k', initrd: null, commandLine: '' },
    };
  }

  /** A running VM, made without workflows; under `site` other sites know it. */
  async runningVm(name: string, host: HostName, site?: SiteTenure): Promise<VmName> {
    const vm = vmName(name);
    const known = site === undefined ? {} : { site };
    await this.#must(this.control, { kind: 'create', vm, host, spec: this.spec(name), ...known });
    const { epoch } = (await this.entry(vm))!;
    await this.#must(this.control, { kind: 'desire', vm, epoch, desired: 'running' });
    await this.#start(vm, host, epoch, null);
    return vm;
  }

  /** The VMM on its owner died, and the VM is booted cold there. */
  async bootAnew(vm: VmName): Promise<void> {
    const { owner, epoch, startedBy } = (await this.entry(vm))!;
    await this.#must(this.#as(owner!), { kind: 'restart', vm, epoch, incarnation: startedBy! });
    this.running.get(vm)?.delete(owner!);
    await this.#start(vm, owner!, epoch + 1, null);
  }

  /** The target's VMM died before its first instruction; `byWhom` asks for the VM back, if any. */
  async takeBack(vm: VmName, byWhom: HostName | null): Promise<void> {
    const { owner, epoch, startedBy, migration } = (await this.entry(vm))!;
    const statement = { vm, migration: migration!, epoch, incarnation: startedBy! };
    this.running.get(vm)?.delete(owner!);
    await this.#must(this.#as(owner!), {
      kind: 'declined', ...statement, signature: signDeclined(statement, this.#key(owner!)),
    });
    if (byWhom === null) return;
    await this.#must(this.#as(byWhom), {
      kind: 'revert', vm, migration: migration!, epoch, reason: 'the sweep' });
  }

  /** Its host is gone with it, and another one boots it from its shared disks. */
  async failOver(vm: VmName, to: HostName): Promise<void> {
    const { owner, epoch } = (await this.entry(vm))!;
    this.running.get(vm)?.delete(owner!);
    await this.#must(this.control, { kind: 'failover', vm, epoch, to, fenceProof: 'by the test' });
    await this.#start(vm, to, epoch + 1, null);
  }

  /** The ledger learns that the group of sites has given the VM to another site. */
  async loseToOtherSite(vm: VmName): Promise<void> {
    const { epoch } = (await this.entry(vm))!;
    this.running.get(vm)?.clear();
    await this.#letGo({ vm, epoch });
  }

  entry(vm: VmName): Promise<VmEntry | null> {
    return this.control.readVm(vm);
  }

  /** A host ends the open migration, as its rules allow when it is left alone. */
  async abortAs(host: HostName, vm: VmName): Promise<void> {
    const { migration, epoch } = (await this.entry(vm))!;
    await this.#must(this.#as(host), {
      kind: 'abort', vm, migration: migration!, epoch, reason: 'left alone' });
  }

  /** Hosts on which a VM runs; more than one is a broken promise. */
  whereRuns(vm: VmName): readonly HostName[] {
    return [...(this.running.get(vm)?.keys() ?? [])];
  }

  async close(): Promise<void> {
    clearInterval(this.#heartbeats);
    for (const session of this.sessions.values()) session.cancelledBy ??= 'test end';
    await this.ledger.close();
  }

  async #must(ledger: Ledger, event: LedgerEvent): Promise<void> {
    const [verdict] = await ledger.propose([event]);
    if (verdict?.accepted !== true) {
      throw new CodedError(verdict?.code ?? 'internal', `${event.kind}: ${verdict?.reason}`);
    }
  }

  #as(host: HostName): Ledger {
    return this.ledger.as({ role: 'host', name: host });
  }

  #key(host: HostName): KeyObject {
    const key = this.#keys.get(host);
    if (key === undefined) throw new Error(host);
    return key;
  }

  async #start(vm: VmName, host: HostName, epoch: number, imageStamp: number | null): Promise<Incarnation> {
    const id = incarnation(randomBytes(16).toString('hex'));
    await this.#must(this.#as(host), { kind: 'started', vm, epoch, incarnation: id, imageStamp });
    this.#setRunning(vm, host, id);
    return id;
  }

  /** Lets long copies finish, once a test has done what needs them running. */
  endCopies(): void {
    for (const copying of [this, ...this.sessions.values()]) copying.copyMs = 50;
  }

  /** Ends every session as if its runner had died. */
  loseSessions(): void {
    for (const session of this.sessions.values()) {
      session.fail(new CodedError('runner/session-lost', 'killed'));
      session.cancelledBy = 'the test';
    }
    this.sessions.clear();
  }

  #setRunning(vm: VmName, host: HostName, id: Incarnation): void {
    const at = this.running.get(vm) ?? new Map<HostName, Incarnation>();
    this.running.set(vm, at);
    at.set(host, id);
    if (at.size > 1) throw new Error(`${vm} runs on ${[...at.keys()].join(' and ')}`);
  }

  async #fault(name: string, step: { readonly vm: VmName }, host: HostName): Promise<void> {
    this.calls.push(`${host} ${name}`);
    await this.faults.get(name)?.(step, host);
  }

  #progress(part: number, phase: SessionProgress['phase'], leftMs = 0): SessionProgress {
    const total = 256 * 2 ** 20;
    return {
      version: 1, phase, paused: false, round: 1, bytesPlanned: total, bytesDone: total * part,
      bytesOnWire: total * part / 2, diskBytesTotal: 0, diskBytesDone: 0,
      dirtyBytesPerSecond: 1e6, sendBytesPerSecond: 1e8, etaMs: leftMs + 10, estimatedDowntimeMs: 5,
      convergence: 'fits', mirrorMode: 'none',
    };
  }

  #session(step: CopyInput): Session {
    const known = this.sessions.get(step.migration);
    if (known !== undefined) return known;
    const ended = Promise.withResolvers<SessionOutcome>();
    const session: Session = {
      step, progress: this.#progress(0, 'memory'), paused: step.isPaused === true, cancelledBy: null,
      bandwidth: step.policy.bandwidthBytesPerSecond, deadlineMs: step.policy.deadlineMs,
      done: ended.promise,
      fail: ended.reject, attempts: 0, copyMs: this.copyMs,
    };
    this.sessions.set(step.migration, session);
    const copying = [...this.sessions.values()]
      .filter(({ step: { vm } }) => !this.switched.includes(vm));
    this.copyingMax = Math.max(this.copyingMax, copying.length);
    this.#copy(session).then(ended.resolve, ended.reject);
    return session;
  }

  async #copy(session: Session): Promise<SessionOutcome> {
    const { step } = session;
    for (let passedMs = 0; passedMs < session.copyMs; passedMs += session.paused ? 0 : 10) {
      if (session.cancelledBy !== null) return { kind: 'cancelled', by: session.cancelledBy };
      session.progress = this.#progress(
        passedMs / session.copyMs, 'memory', session.copyMs - passedMs);
      await sleep(10);
    }
    // A copy that `endCopies` has cut short still has its long estimate.
    session.progress = this.#progress(1, 'memory');
    try {
      return await this.#switchOver(session);
    } catch (error) {
      const { code, detail } = error as CodedError;
      const entry = await this.entry(step.vm);
      if (entry?.owner === step.source && entry.phase !== 'unsettled') {
        this.#setRunning(step.vm, step.source, entry.startedBy ?? incarnation('0'.repeat(32)));
      }
      return { kind: 'failed', failure: failureReport(code, detail), resumed: true };
    }
  }

  async #switchOver({ step }: Session): Promise<SessionOutcome> {
    const { vm, source, migration, epoch } = step;
    this.running.get(vm)?.delete(source);
    await this.#fault('switchover', step, source);
    const record = {
      version: 1, migration, epoch, digest: 'd1'.repeat(16), missingDigest: '',
      missingPageCount: 0,
      ioSequence: Array.from({ length: this.shared ? 0 : this.disks }, () => 7),
    } as const;
    const quiesced = signTransferRecord(record, this.#key(source));
    await this.#must(this.#as(source), { kind: 'quiesced', vm, migration, epoch, record: quiesced });
    await this.#fault('quiesced', step, source);
    const targetIncarnation = step.far === undefined
      ? await this.#takeOver(step, record) : await this.#letGo(step);
    this.switched.push(vm);
    await this.#fault('started', step, step.target);
    return {
      kind: 'handed-over', record: quiesced, targetIncarnation,
      ...(awaitsSettle(await this.entry(vm), quiesced) && { confirmedAtMs: Date.now() - this.confirmationAgeMs }),
      figures: {
        totalMs: this.copyMs, totalParts: null, mode: 'pre-copy', downtimeMs: 8, rounds: 3, bytesOnWire: 1234567,
        downtimeParts: {
          stopMs: 1, lastPassMs: 1, deviceStateMs: 1, flushMs: 1, commitMs: 1, gateMs: 1,
          startedMs: 1, resumeMs: 1,
        },
        memoryBytesSent: 1234567, diskBytesSent: 0, postCopyFaults: 0, convergence: 'fits',
      },
    };
  }

  async #takeOver(
    { vm, target, migration, epoch }: StepInput, record: Omit<TransferRecord, 'signature'>,
  ): Promise<Incarnation> {
    await this.#must(this.#as(target), {
      kind: 'ready', vm, migration, epoch, record: signTransferRecord(record, this.#key(target)),
    });
    await this.#must(this.#as(target), { kind: 'commit', vm, migration, epoch });
    const stamp = (await this.entry(vm))?.lastStarted ?? null;
    return this.#start(vm, target, epoch + 1, stamp);
  }

  /** The group of sites has given it to another one. */
  async #letGo({ vm, epoch }: Pick<StepInput, 'vm' | 'epoch'>): Promise<Incarnation> {
    await this.#must(this.ledger.as({ role: 'ledger', name: 'ledger' }), { kind: 'cede', vm, epoch });
    return incarnation('f'.repeat(32));
  }

  #running(step: StepInput, host: HostName): RunningVm {
    const id = this.running.get(step.vm)?.get(host);
    if (id === undefined) throw new CodedError('vm/not-running', step.vm);
    const spec = this.spec(step.vm);
    return {
      version: 1, name: step.vm, host, runState: 'running', incarnation: id, vmmPid: 1,
      qemuVersion: '7.2', machineType: spec.machineType, cpuModel: spec.cpuModel, vcpuCount: 1,
      memoryBytes: spec.memoryBytes, nics: [], boot: spec.boot, failover: 'none', cpuFlags: [],
      exactnessObstacles: [],
    balloon: false,
      disks: spec.disks.map(({ name, format, sizeBytes, volume }) => ({
        name, nodeName: name, format, sizeBytes, path: `/d/${name}`, buffered: true,
        ...(volume === 'local' ? {} : { shared: volume }),
      })),
    };
  }

  /** Waits for a session as a caller does: until its signal is aborted. */
  async #attend<T>(wait: Promise<T>, signal: AbortSignal): Promise<T> {
    const gone = Promise.withResolvers<never>();
    const leave = (): void => gone.reject(signal.reason);
    signal.addEventListener('abort', leave);
    try {
      return await Promise.race([wait, gone.promise]);
    } finally {
      signal.removeEventListener('abort', leave);
    }
  }

  /** What the runner of one host does. */
  operations(host: HostName): VmSteps {
    const progressOf = ({ migration }: StepInput) => this.sessions.get(migration)?.progress ?? null;
    return {
      inspectVm: async (step) => {
        await this.#fault('inspectVm', step, host);
        return this.#running(step, host);
      },
      checkTarget: async (step) => this.#fault('checkTarget', step, host),
      inspectStoppedVm: async (step) => ({ spec: this.spec(step.vm), dataBytes: 2 ** 20 }),
      checkStoppedVm: async () => [],
      copyStoppedVm: async (step) => {
        await this.#fault('copyStoppedVm', step, host);
        const { vm, migration, epoch, target } = step;
        const attest = (kind: 'quiesced' | 'ready', by: HostName) => this.#must(this.#as(by), {
          kind, vm, migration, epoch, record: signTransferRecord({
            version: 1, migration, epoch, digest: 'f1', missingDigest: '', missingPageCount: 0,
            ioSequence: Array.from({ length: this.shared ? 0 : this.disks }, () => 0),
          }, this.#key(by)) });
        await attest('quiesced', host);
        await attest('ready', target);
        await this.#must(this.#as(target), { kind: 'commit', vm, migration, epoch, offline: true });
        await this.#fault('offlineCommitted', step, host);
        return { totalMs: 1, bytesOnWire: 2 ** 20, diskBytesSent: 2 ** 20 };
      },
      prepareTarget: async (step) => {
        await this.#fault('prepareTarget', step, host);
        const entry = await this.entry(step.vm);
        if (entry?.migration !== step.migration || entry.phase !== 'preparing') {
          throw new CodedError('migration/cancelled', 'the migration is not open');
        }
        this.prepared.add(`${host}/${step.vm}`);
        if (this.aside.delete(`${host}/${step.vm}`)) this.calls.push(`${host} finds what was set aside`);
        return { peerAddress: gate.address, peerPort: 1, laneAddress: gate.address, lanePort: 2 };
      },
      copyDisk: async (step, { signal, reportProgress }) => {
        reportProgress?.(() => progressOf(step));
        await this.#attend(Promise.resolve(this.#fault('copyDisk', step, host)), signal);
      },
      copyMemoryAndSwitchOver: async (step, { signal, reportProgress }) => {
        reportProgress?.(() => progressOf(step));
        await this.#attend(
          Promise.resolve(this.#fault('copyMemoryAndSwitchOver', step, host)), signal,
        );
        const session = this.#session(step);
        session.attempts += 1;
        return this.#attend(session.done, signal);
      },
      commandSession: async (step) => {
        await this.#fault('commandSession', step, host);
        const session = this.sessions.get(step.migration);
        if (session === undefined) throw new CodedError('migration/not-here', step.migration);
        const entry = await this.entry(step.vm);
        if (entry?.phase === 'unsettled') throw new CodedError('migration/past-return', step.vm);
        const { command } = step;
        if (command.kind === 'cancel') session.cancelledBy = command.by;
        if (command.kind === 'pause') session.paused = true;
        if (command.kind === 'resume') session.paused = false;
        if (command.kind === 'set-deadline') session.deadlineMs = command.deadlineMs;
        if (command.kind === 'set-bandwidth') session.bandwidth = command.bandwidthBytesPerSecond;
        return command.kind;
      },
      peekSession: async (step) => {
        await this.faults.get('peekSession')?.(step, host);
        return progressOf(step);
      },
      awaitEnding: (step, { signal }) => untilNear(() => progressOf(step), step.leftMs, signal),
      verifyTarget: async (step, { reportProgress }) => {
        reportProgress?.(() => this.check);
        await this.#fault('verifyTarget', step, host);
        const entry = await this.entry(step.vm);
        const digest = (entry?.ready ?? entry?.quiesced)?.digest ?? '';
        if (this.since !== null) return { digest, since: failureReport(this.since, 'test') };
        return this.damage === null ? { digest } : { digest, exactness: this.damage };
      },
      resolveDamage: async (step) => {
        await this.#fault('resolveDamage', step, host);
        this.damage = null;
        const epoch = (await this.entry(step.vm))?.epoch ?? 0;
        return { runState: 'running', incarnation: null, epoch };
      },
      releaseSource: async (step) => {
        await this.#fault('releaseSource', step, host);
        const entry = await this.entry(step.vm);
        if (entry?.owner === host) throw new CodedError('ownership/refused', 'it is ours');
        this.sessions.delete(step.migration);
        return this.late;
      },
      abortSource: async (step) => {
        await this.#fault('abortSource', step, host);
        const session = this.sessions.get(step.migration);
        if (session !== undefined) session.cancelledBy ??= 'abort';
        await session?.done.catch(() => undefined);
        this.sessions.delete(step.migration);
        const entry = await this.entry(step.vm);
        if (entry?.owner !== host || entry.desired !== 'running') return;
        if (this.running.get(step.vm)?.has(host) === true) return;
        if (entry.lastStarted === entry.epoch) {
          this.#setRunning(step.vm, host, entry.startedBy ?? incarnation('0'.repeat(32)));
        } else {
          await this.#start(step.vm, host, entry.epoch, entry.lastStarted);
        }
      },
      discardTarget: async (step) => {
        await this.#fault('discardTarget', step, host);
        const entry = await this.entry(step.vm);
        const end = await this.control.migrationEnd(step.migration);
        const isByFailover = entry?.phase === 'owned' && end === 'aborted';
        if (entry?.owner === host && !isByFailover) throw new CodedError('ownership/refused', 'it is ours');
        this.prepared.delete(`${host}/${step.vm}`);
        if (step.isForNext === true) this.aside.add(`${host}/${step.vm}`);
        else this.aside.delete(`${host}/${step.vm}`);
      },
      surveyMove: async (step) => {
        await this.#fault('surveyMove', step, host);
        return surveyed;
      },
      surveyTarget: async (step) => {
        await this.#fault('surveyTarget', step, host);
        return { obstacles: this.obstacles.map((code) => failureReport(code, host)), keptBytes: 0 };
      },
      tellHeardHosts: async () => this.heard.get(host) ?? [],
      inspectImage: async ({ path }) => {
        const image = this.images.get(`${host}:${path}`);
        if (image === undefined) throw new CodedError('vm/image-refused', `${path}: no such file`);
        return image;
      },
      createVmFiles: async (step) => {
        await this.#fault('createVmFiles', step, host);
        this.files.add(`${host}/${step.vm}`);
      },
      startVm: async (step) => {
        await this.#fault('startVm', step, host);
        const known = this.running.get(step.vm)?.get(host);
        if (known !== undefined) return { runState: 'running', incarnation: known, epoch: step.epoch };
        const id = await this.#start(step.vm, host, step.epoch, null);
        return { runState: 'running', incarnation: id, epoch: step.epoch };
      },
      stopVm: async (step) => {
        await this.#fault('stopVm', step, host);
        this.running.get(step.vm)?.delete(host);
      },
      destroyVmFiles: async (step) => {
        await this.#fault('destroyVmFiles', step, host);
        if ((await this.entry(step.vm))?.owner === host) throw new CodedError('ownership/refused', 'exists');
        this.files.delete(`${host}/${step.vm}`);
      },
    };
  }
}
