/**
 * The source's session of one offline migration: sends the files, attests their digest (Quiesced)
 * and waits for the target's Commit. It obeys the commands of a live migration's session.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError, failures, FinalError } from '../../../contracts/failures.ts';
import { codedErrorOf } from '../../../contracts/foreign-errors.ts';
import { timing } from '../../../contracts/limits.ts';
import type {
  CopyInput, SessionCommand, SessionProgress, StepInput,
} from '../../../contracts/migration.ts';
import type { OfflineStats } from '../../../contracts/migration/offline.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { localDisks, type VmSpec } from '../../../contracts/runner.ts';
import { connectToHost } from '../file-transfer.ts';
import type { HostContext } from '../host-context.ts';
import { proposeUntilAnswered, readEntry } from '../migration/ledger-steps.ts';
import { openDiskLanes, type Copy, type DiskLanes } from './disk-lanes.ts';
import { FileLink, isOpenOffline, offlineProtocol, offlineRecord } from './file-link.ts';
import { blockBytes, dataBytesOf, FilesDigest, readBlocks, type MappedFile } from './vm-files.ts';

const pollEveryMs = 50;
const retryEveryMs = 1_000;

/** A VM's files, mapped while it had no VMM. */
export interface StoppedFiles {
  readonly spec: VmSpec;
  readonly files: readonly MappedFile[];
}

export class OfflineCopy {
  readonly step: StepInput;
  /** Resolves once the ledger has committed; with null if that was before this session. */
  readonly result: Promise<OfflineStats | null>;
  readonly #context: HostContext;
  readonly #ended = new AbortController();
  readonly #startedAtMs = performance.now();
  #deadlineAtMs: number;
  #bytesPerSecondMax: number;
  #nextSendAtMs = 0;
  #isPaused: boolean;
  /** Without the open lanes, which count their own. */
  #bytesOnWire = 0;
  #lanes: DiskLanes | null = null;
  /** The current attempt. Each reads all files, but lanes skip what the target holds. */
  #attempt = { startedAtMs: performance.now(), totalBytes: 0, readBytes: 0, sentBytes: 0 };

  constructor(
    context: HostContext, { policy, isPaused, ...step }: CopyInput,
    inspect: () => Promise<StoppedFiles>,
  ) {
    this.#context = context;
    this.step = step;
    this.#isPaused = isPaused === true;
    this.#deadlineAtMs = this.#startedAtMs + policy.deadlineMs;
    this.#bytesPerSecondMax = policy.bandwidthBytesPerSecond;
    this.result = this.#run(inspect).finally(() => this.#ended.abort());
  }

  command(command: SessionCommand): void {
    if (command.kind === 'pause' || command.kind === 'resume') {
      this.#isPaused = command.kind === 'pause';
    } else if (command.kind === 'set-bandwidth') {
      this.#bytesPerSecondMax = command.bandwidthBytesPerSecond;
      this.#nextSendAtMs = 0;
      this.#lanes?.session.setBandwidth(this.#bytesPerSecondMax);
    } else if (command.kind === 'set-deadline') {
      this.#deadlineAtMs = performance.now() + command.deadlineMs;
    } else if (command.kind === 'cancel') {
      this.stop(new CodedError('migration/cancelled', command.by));
    }
  }

  /** Ends the session. The ledger decides whether a Commit came first. */
  stop(reason: CodedError): void {
    this.#ended.abort(reason);
  }

  progress(): SessionProgress {
    const { startedAtMs, totalBytes, readBytes } = this.#attempt;
    const { bytesOnWire = 0, bytesHeld = 0 } = this.#lanes?.session.snapshot() ?? {};
    const sentBytes = Math.max(0, this.#attempt.sentBytes - bytesHeld);
    const elapsedMs = Math.max(1, performance.now() - startedAtMs);
    const isSending = readBytes > bytesHeld && readBytes < totalBytes && !this.#isPaused;
    return {
      version: 1, phase: 'disk', paused: this.#isPaused, round: 0, bytesPlanned: 0, bytesDone: 0,
      bytesOnWire: this.#bytesOnWire + bytesOnWire,
      diskBytesTotal: totalBytes, diskBytesDone: readBytes,
      dirtyBytesPerSecond: 0, sendBytesPerSecond: isSending ? sentBytes * 1000 / elapsedMs : 0,
      etaMs: isSending ? (totalBytes - readBytes) * elapsedMs / (readBytes - bytesHeld) : null,
      estimatedDowntimeMs: null, convergence: 'the VM is stopped', mirrorMode: 'none',
    };
  }

  async #run(inspect: () => Promise<StoppedFiles>): Promise<OfflineStats | null> {
    const { world, log } = this.#context;
    const { vm, migration } = this.step;
    let failure: CodedError | null = null;
    let failingSinceMs = performance.now();
    this.#watchLedger().catch(() => undefined);
    for (;;) {
      const entry = await readEntry(world, vm);
      if (!isOpenOffline(entry, migration)) {
        if (await world.ledger.migrationEnd(migration) !== 'committed') {
          throw new CodedError('migration/cancelled', `${migration} is not open in the ledger`);
        }
        return this.#attempt.totalBytes === 0 && failure === null ? null : this.#stats();
      }
      const triedAtMs = performance.now();
      try {
        await this.#copy(entry, await inspect());
        return this.#stats();
      } catch (error) {
        this.#ended.signal.throwIfAborted();
        failure = codedErrorOf(error);
      }
      if (performance.now() - triedAtMs > timing.linkAwayMsMax) failingSinceMs = performance.now();
      const isOverdue = performance.now() - failingSinceMs > timing.linkAwayMsMax;
      if (!failures[failure.code].retryable || isOverdue) {
        throw new FinalError(failure.code, failure.detail, failure);
      }
      log.warn({ vm, migration, error: String(failure) }, 'the offline copy is retried');
      await sleep(retryEveryMs);
    }
  }

  #stats(): OfflineStats {
    return {
      totalMs: performance.now() - this.#startedAtMs, bytesOnWire: this.#bytesOnWire,
      diskBytesSent: this.#attempt.sentBytes,
    };
  }

  /** Stops the copy when the migration is aborted, also if no workflow is left to cancel it. */
  async #watchLedger(): Promise<void> {
    const { vm, migration, target } = this.step;
    for await (const entry of this.#context.ledger.watchVm(vm, this.#ended.signal)) {
      if (entry?.owner === target || isOpenOffline(entry, migration)) continue;
      this.stop(new CodedError('migration/cancelled', `${migration} is not open in the ledger`));
    }
  }

  async #copy(entry: VmEntry, { spec, files }: StoppedFiles): Promise<void> {
    const link = new FileLink(
      await connectToHost(this.#context, this.step.target, { protocol: offlineProtocol }));
    const failed = new AbortController();
    const signal = AbortSignal.any([this.#ended.signal, failed.signal]);
    signal.addEventListener('abort', () => link.close());
    const cleanUp = new AsyncDisposableStack();
    try {
      signal.throwIfAborted();
      await link.send({
        kind: 'offer', migration: this.step.migration, spec, dataBytes: dataBytesOf(files),
        fileSizes: files.map(({ sizeBytes }) => sizeBytes), lanes: localDisks(spec).length > 0,
      });
      const reply = await link.next();
      const committed = link.next();
      committed.catch((error: unknown) => failed.abort(error));
      if (reply.kind === 'send') {
        cleanUp.adopt(setInterval(() => this.#checkDeadline(failed), pollEveryMs), clearInterval);
        await this.#openLanes({ entry, spec, cleanUp }, link, reply.lanePort, signal);
        const digest = await this.#sendFiles(link, files, signal);
        await cleanUp.disposeAsync();
        await this.#attest(entry, digest);
        await link.send({ kind: 'end' });
      }
      await committed;
    } catch (error) {
      // A target that gives up ends its lanes before it sends the reason.
      if (this.#lanes !== null) await sleep(retryEveryMs, null, { signal }).catch(() => null);
      signal.throwIfAborted();
      throw error;
    } finally {
      link.close();
      await cleanUp.disposeAsync();
    }
  }

  #checkDeadline(attempt: AbortController): void {
    if (performance.now() <= this.#deadlineAtMs) return;
    attempt.abort(
      new CodedError('migration/deadline', `the disks of ${this.step.vm} are not copied`));
  }

  /** Without lanes, as behind a firewall that passes only the peer port, all goes over `link`. */
  async #openLanes(
    copy: Copy, link: FileLink, lanePort: number | undefined, signal: AbortSignal,
  ): Promise<void> {
    if (lanePort === undefined) return;
    const { vm, target } = this.step;
    try {
      this.#lanes = await openDiskLanes(
        this.#context, copy, signal, { target, laneAddress: link.peerAddress, lanePort });
    } catch (error) {
      signal.throwIfAborted();
      return this.#context.log.warn({ vm, error: String(error) }, 'the disks go without lanes');
    }
    const { session } = this.#lanes;
    copy.cleanUp.defer(() => {
      this.#lanes = null;
      const { bytesOnWire, bytesHeld } = session.snapshot();
      this.#bytesOnWire += bytesOnWire;
      this.#attempt.sentBytes -= bytesHeld;
    });
    session.setBandwidth(this.#bytesPerSecondMax);
  }

  /** Returns the digest of what was read. */
  async #sendFiles(
    link: FileLink, files: readonly MappedFile[], signal: AbortSignal,
  ): Promise<string> {
    const attempt = {
      startedAtMs: performance.now(), totalBytes: dataBytesOf(files), readBytes: 0, sentBytes: 0 };
    this.#attempt = attempt;
    const writers = this.#lanes?.writers ?? [];
    const digest = new FilesDigest(files);
    for await (const block of readBlocks(files)) {
      const { data, fileIndex, offset, sizeBytes } = block;
      // qemu-nbd would pad a file's short last block to a whole sector.
      const writer = sizeBytes === blockBytes ? writers[fileIndex] : undefined;
      // Lanes apply the limit themselves, to the compressed bytes.
      await this.#pace(writer || !data ? 0 : sizeBytes, signal);
      digest.add(block);
      if (data && writer) await writer.write(offset, data);
      else if (data) this.#bytesOnWire += await link.sendBlock({ ...block, data });
      attempt.readBytes += sizeBytes;
      attempt.sentBytes += data?.length ?? 0;
    }
    for (const writer of writers) await writer.drain();
    return digest.hex();
  }

  /** Waits out a pause and the bandwidth limit. */
  async #pace(bytes: number, signal: AbortSignal): Promise<void> {
    for (;;) {
      signal.throwIfAborted();
      const nowMs = performance.now();
      if (!this.#isPaused && nowMs >= this.#nextSendAtMs) break;
      await sleep(this.#isPaused ? pollEveryMs : Math.min(pollEveryMs, this.#nextSendAtMs - nowMs));
    }
    if (this.#bytesPerSecondMax === 0) return;
    // The allowance for late timers keeps the average at the limit.
    this.#nextSendAtMs = Math.max(this.#nextSendAtMs, performance.now() - pollEveryMs)
      + bytes * 1000 / this.#bytesPerSecondMax;
  }

  async #attest(entry: VmEntry, digest: string): Promise<void> {
    const { world } = this.#context;
    const { vm, migration } = this.step;
    const verdict = await proposeUntilAnswered(world, [{
      kind: 'quiesced', vm, migration, epoch: entry.epoch,
      record: offlineRecord(world, entry, digest),
    }]);
    if (!verdict.accepted) throw new CodedError(verdict.code, verdict.reason);
  }
}
