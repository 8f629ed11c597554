/**
 * All disk mirrors of one migration at the source. Decides when they are in sync and when they
 * become write-blocking; runners/hypervisor/disk/mirror.ts drives each job.
 */
import type { Logger } from 'pino';
import { CodedError } from '../../../../contracts/failures.ts';
import { allocatedBytes, selfContainedQcow2 } from '../../../hypervisor/disk/allocation.ts';
import {
  askWriteBlocking, canChangeMirrorMode, mirrorFailure, mirrorProgress,
  setMirrorSpeed, startMirror, switchToWriteBlocking, waitMirrorDrained,
} from '../../../hypervisor/disk/mirror.ts';
import type { MirrorProgress as JobSample } from '../../../hypervisor/disk/mirror.ts';
import { cancelMirror, cutMirror } from '../../../hypervisor/disk/mirror-end.ts';
import type { QmpClient } from '../../../hypervisor/qmp/client.ts';
import type { SourceSession } from '../../../data-plane/sessions.ts';
import {
  inFlightBytes, isLeaving, jobCap, passFreely, type MirrorFlow, type MirrorSituation,
} from './mirror-limit.ts';
import { judgePace, type MirrorSample } from './mirror-pace.ts';
import type { MirrorProgress, SourceDisks } from '../ports.ts';

/** How often the jobs are asked while they copy, ms; and when one is nearly through. */
const pollEveryMs = 200;
const finalPollMs = 20;
/** A link of 125 MB/s carries it between two looks. */
const nearlyThroughBytes = 25_000_000;
/** What is left at STOP is sent in the blackout: a job that can't do it by then has failed, ms. */
const drainTimeoutMs = 10_000;
/** Going write-blocking waits for what is in flight, ms. */
const tightenTimeoutMs = 60_000;

/** What users read while, and after, a guest's writes are held back. */
const outrunText = (disks: readonly string[]): string =>
  `the guest writes to ${disks.join(', ')} faster than the link: its writes wait for the target`
  + ' (write-blocking mirror)';

interface Disk {
  readonly name: string;
  readonly sizeBytes: number;
}

export class MirrorSet implements SourceDisks {
  readonly #qmp: QmpClient;
  readonly #disks: readonly Disk[];
  readonly #log: Logger;
  readonly #session: Pick<SourceSession, 'setDisksFree' | 'snapshot'>;
  readonly #flush: () => Promise<void>;
  readonly #done = new Map<string, { done: number; total: number; atStart: number | null }>();
  #allocated: number | null = null;
  #mode: MirrorProgress['mode'] = 'none';
  readonly #heldBack = new Set<string>();
  readonly #inSync = new Set<string>();
  #said = '';
  #bytesPerSecond: number;
  #isTight = false;
  /** Not known yet: the target may hold all of it. */
  #isLeaving = false;
  #flow: MirrorFlow = { passed: 0, sent: 0 };
  /** Events of the VMM before the jobs of this move. */
  #sinceEvent = 0;
  #started: Promise<void> | null = null;
  #cancelled = false;
  #isProbingVmm = false;

  constructor(options: {
    readonly qmp: QmpClient; readonly disks: readonly Disk[]; readonly log: Logger;
    readonly session: Pick<SourceSession, 'setDisksFree' | 'snapshot'>;
    /** Writes the host's cache of the local images to their disk. */
    readonly flush: () => Promise<void>;
    /** Limit of the move at first; 0 = none. */
    readonly bytesPerSecond: number;
  }) {
    this.#bytesPerSecond = options.bytesPerSecond;
    this.#session = options.session;
    this.#qmp = options.qmp;
    this.#disks = options.disks;
    this.#log = options.log;
    // A failure only makes the pause longer, and QEMU's own flush reports it to the guest.
    this.#flush = () => options.flush().catch((error: unknown) => {
      this.#log.warn({ error: String(error) }, 'the images were not flushed before the pause');
    });
    for (const { name, sizeBytes } of options.disks) {
      this.#done.set(name, { done: 0, total: sizeBytes, atStart: null });
    }
  }

  start(sockets: readonly string[]): Promise<void> {
    this.#started ??= this.#start(sockets);
    return this.#started;
  }

  async #start(sockets: readonly string[]): Promise<void> {
    if (this.#disks.length === 0) return;
    this.#sinceEvent = this.#qmp.eventCount;
    // For estimates alone: without an answer the jobs' own figures have to do.
    this.#allocated = await allocatedBytes(this.#qmp, this.#disks.map(({ name }) => name))
      .catch(() => null);
    const { blankDisks = [] } = this.#session.snapshot();
    const qcow2 = await selfContainedQcow2(this.#qmp, this.#disks.map(({ name }) => name));
    const situation = this.#situation;
    const mode = situation.blocksFromStart ? 'write-blocking' as const : 'background' as const;
    this.#session.setDisksFree(passFreely(situation));
    for (const [index, { name }] of this.#disks.entries()) {
      const socketPath = sockets[index];
      if (socketPath === undefined) throw new CodedError('internal', `no socket for disk ${name}`);
      await startMirror(this.#qmp, {
        disk: name, socketPath, mode, bandwidthBytesPerSecond: jobCap(situation, false),
        inFlightBytes: inFlightBytes(this.#bytesPerSecond),
        skipsHoles: blankDisks[index] === true && qcow2.includes(name),
      });
    }
    this.#mode = mode;
    // It may have been changed meanwhile.
    await this.#limit();
  }

  get #situation(): MirrorSituation {
    return {
      bytesPerSecond: this.#bytesPerSecond, isTight: this.#isTight, isLeaving: this.#isLeaving,
      // A running job of such a VMM can't become write-blocking.
      blocksFromStart: !canChangeMirrorMode(this.#qmp), heldBackCount: this.#heldBack.size,
      copyingCount: this.#disks.length - this.#inSync.size,
    };
  }

  /** Tells data plane and jobs who keeps the limit as things are now. */
  async #limit(): Promise<void> {
    if (this.#mode === 'none') return;
    const situation = this.#situation;
    this.#session.setDisksFree(passFreely(situation));
    await this.#whileAlive(async () => {
      for (const { name } of this.#disks) {
        await setMirrorSpeed(this.#qmp, {
          disk: name, bandwidthBytesPerSecond: jobCap(situation, this.#heldBack.has(name)),
        });
      }
    });
  }

  /**
   * Recomputes the limits when the jobs change between data that must be sent and data that need
   * not.
   */
  async #followFlow(): Promise<void> {
    const passed = [...this.#done.values()].reduce((sum, { done }) => sum + done, 0);
    const flow = { passed, sent: this.#session.snapshot().diskBytes };
    const leaving = isLeaving(this.#flow, flow);
    if (leaving === null) return;
    this.#flow = flow;
    if (leaving === this.#isLeaving) return;
    this.#isLeaving = leaving;
    await this.#limit();
  }

  async synchronised(): Promise<void> {
    await Promise.all(this.#disks.map((disk) => this.#untilReady(disk)));
  }

  async #untilReady({ name }: Disk): Promise<void> {
    let since: MirrorSample | null = null;
    while (!this.#cancelled) {
      const look = await mirrorProgress(this.#qmp, name);
      if (look === null || look.failed) throw this.#failureOf(name, look);
      const { bytesDone: done, bytesTotal: total } = look;
      this.#done.set(name, { done, total, atStart: this.#done.get(name)?.atStart ?? total });
      if (look.ready) {
        this.#inSync.add(name);
        return this.#limit();
      }
      await this.#followFlow();
      const bytesLeft = total - done;
      const judged = judgePace(
        since, { nowMs: performance.now(), bytesDone: done, bytesTotal: total });
      since = judged.since;
      if (judged.outrun) await this.#block(name);
      const waitMs = bytesLeft < nearlyThroughBytes ? finalPollMs : pollEveryMs;
      await new Promise((resolve) => { setTimeout(resolve, waitMs); });
    }
  }

  async #block(name: string): Promise<void> {
    if (this.#heldBack.has(name) || !canChangeMirrorMode(this.#qmp)) return;
    this.#heldBack.add(name);
    this.#mode = 'write-blocking';
    this.#said = outrunText([...this.#heldBack]);
    this.#log.warn({ disk: name }, this.#said);
    await this.#limit();
    await askWriteBlocking(this.#qmp, name);
  }

  async setBandwidth(bytesPerSecond: number): Promise<void> {
    this.#bytesPerSecond = bytesPerSecond;
    await this.#limit();
  }

  async tighten(): Promise<void> {
    if (this.#disks.length === 0) return;
    // The long flush comes first, while the guest's writes do not wait for the target yet.
    await this.#flush();
    this.#isTight = true;
    await this.#whileAlive(async () => {
      await this.#limit();
      for (const { name } of this.#disks) {
        await switchToWriteBlocking(this.#qmp, { disk: name, timeoutMs: tightenTimeoutMs });
      }
    });
    this.#mode = 'write-blocking';
    await this.#flush();
  }

  /** A snapshot or a reset drains the disk, and then even a background mirror blocks the VMM. */
  holdsGuest(): boolean {
    if (this.#mode === 'none') return false;
    if (this.#mode === 'write-blocking' || this.#isProbingVmm) return true;
    this.#isProbingVmm = true;
    this.#qmp.execute('query-status').then(() => { this.#isProbingVmm = false; }, () => undefined);
    return false;
  }

  async drained(): Promise<void> {
    await this.#whileAlive(() => Promise.all(this.#disks.map(async ({ name }) => {
      await waitMirrorDrained(this.#qmp, { disk: name, timeoutMs: drainTimeoutMs });
      const state = this.#done.get(name);
      if (state !== undefined) this.#done.set(name, { ...state, done: state.total });
    })));
  }

  /** What fails because a mirror is no more fails with why that is so. */
  async #whileAlive(work: () => Promise<unknown>): Promise<void> {
    try {
      await work();
    } catch (error) {
      for (const { name } of this.#disks) {
        const look = await mirrorProgress(this.#qmp, name);
        if (look === null || look.failed) throw this.#failureOf(name, look);
      }
      throw error;
    }
  }

  #failureOf(disk: string, look: JobSample | null): CodedError {
    return mirrorFailure(this.#qmp, { disk, sinceEvent: this.#sinceEvent, look });
  }

  async cut(): Promise<void> {
    if (this.#mode === 'none') return;
    for (const { name } of this.#disks) await cutMirror(this.#qmp, name);
  }

  async clear(): Promise<void> {
    for (const { name } of this.#disks) await cancelMirror(this.#qmp, name);
  }

  async cancel(): Promise<void> {
    this.#cancelled = true;
    await this.#started?.catch(() => undefined);
    if (this.#mode === 'none') return;
    for (const { name } of this.#disks) await cancelMirror(this.#qmp, name);
  }

  progress(): MirrorProgress {
    let bytesDone = 0;
    let bytesTotal = 0;
    let bytesAtStart = 0;
    for (const { done, total, atStart } of this.#done.values()) {
      bytesDone += done;
      bytesTotal += total;
      bytesAtStart += atStart ?? total;
    }
    return {
      bytesDone, bytesTotal, bytesAtStart, bytesAllocated: this.#allocated, mode: this.#mode,
      bytesPerSecondMax: this.#bytesPerSecond, said: this.#said,
    };
  }
}
