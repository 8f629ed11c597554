/**
 * Change tracking and short-lived snapshots of a VMM's disks (docs/design/replication.md).
 *
 * A dirty bitmap is named after a mark and begins at the instant of that mark; all bitmaps together
 * cover every write since any of their marks. A point stores its mark, so the VMM and the
 * repository are the only state, and a new runner continues from them.
 */
import { randomBytes } from 'node:crypto';
import { open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../../../contracts/failures.ts';
import { luksOver } from '../../../../lib/image/encrypted.ts';
import { retryOnError } from '../../../../lib/poll.ts';
import type { NbdExport } from '../../../../lib/repository/disk-source.ts';
import { imageNode } from '../../../hypervisor/command-line.ts';
import { busyMirrors, withMirrorsPaused } from '../../../hypervisor/disk/graph-lock.ts';
import { ignoreRefusal } from '../../../hypervisor/disk/mirror-end.ts';
import { removeExports, startNbdServer } from '../../../hypervisor/disk/nbd-server.ts';
import { luksPayloadOffset, newLuksHeader } from '../../../hypervisor/encryption/luks.ts';
import { readKey, type VaultPaths } from '../../../hypervisor/encryption/vault.ts';
import { QmpRefusal, type QmpClient } from '../../../hypervisor/qmp/client.ts';
import { blockNodesReply } from '../../../hypervisor/qmp/replies.ts';
import type { VmPaths } from '../../../hypervisor/vm-directory.ts';

const prefixes = { bitmap: 'after-', job: 'capture-', view: 'snapshot-', scratch: 'scratch-' };
const granularityBytes = 4096;
/** Changes of the block graph wait for the guest's requests in flight. */
const graphTimeoutMs = 30_000;
/**
 * Behind a write-blocking mirror those requests cross the network, and the whole guest waits. After
 * a longer wait than this, a mirror is left alone for ten times as long.
 */
const stallMsMax = 1_000;

export const newMark = (): string => randomBytes(12).toString('hex');
const bitmapOf = (mark: string): string => `${prefixes.bitmap}${mark}`;
const scratchFilePrefix = (mark: string): string => `s${mark.slice(0, 12)}-`;
/** QEMU sends a repeated event up to a second late, when the next snapshot may have begun. */
const isOfOtherSnapshot = (node: string, mark: string): boolean =>
  /^s[0-9a-f]{12}-/.test(node) && !node.startsWith(scratchFilePrefix(mark));

export interface Bitmap {
  readonly mark: string;
  /** Summed over the disks that are not excluded. */
  readonly dirtyBytes: number;
  readonly isRecording: boolean;
}

export interface ReadPlan {
  /** Names the bitmap that takes over. */
  readonly mark: string;
  readonly recording: readonly string[];
  /** Bitmaps whose blocks are read; they are merged into the first. Empty for whole disks. */
  readonly changes: readonly string[];
  /** Disks that are tracked like the others, but get no snapshot and are not read. */
  readonly excluded: readonly string[];
  /** False reads the live disks, which may change meanwhile. */
  readonly snapshot: boolean;
  /** Runs `cut`, the instant of the mark, in a guest that it has quiesced. */
  readonly around: (cut: () => Promise<void>) => Promise<void>;
  readonly signal: AbortSignal;
}
type ReadDisk = (disk: string, source: NbdExport, bitmap: string | null) => Promise<unknown>;
type Action = { readonly type: string; readonly data: object };

export interface CaptureTarget {
  readonly qmp: QmpClient;
  readonly disks: readonly string[];
  readonly paths: VaultPaths & Pick<VmPaths, 'nbdSocket'>;
  /** User of the VMM. */
  readonly uid: number;
}

/** Rejects when `signal` aborts; the work itself goes on. */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  const aborted = Promise.withResolvers<never>();
  const abort = (): void => aborted.reject(signal.reason);
  if (signal.aborted) abort();
  signal.addEventListener('abort', abort);
  return Promise.race([work, aborted.promise])
    .finally(() => signal.removeEventListener('abort', abort));
}

export class DiskCapture {
  readonly target: CaptureTarget;
  #reading: Promise<unknown> = Promise.resolve();
  /** An earlier runner may have left a snapshot. */
  #mayBeOpen = true;
  #avoidMirrorsUntilMs = 0;
  /** Of the scratch files of an encrypted VM; null for another. */
  #luksHeader: Buffer | null | undefined;

  constructor(target: CaptureTarget) {
    this.target = target;
  }

  async #run(command: string, args: Readonly<Record<string, unknown>>): Promise<void> {
    const startedAtMs = Date.now();
    await this.target.qmp.execute(
      command, { arguments: args, timeoutMs: graphTimeoutMs, mayBlock: true });
    const tookMs = Date.now() - startedAtMs;
    if (tookMs > stallMsMax) this.#avoidMirrorsUntilMs = Date.now() + 10 * tookMs;
  }

  async #nodes() {
    const nodes = await this.target.qmp.execute('query-named-block-nodes', {
      arguments: { flat: true }, reply: blockNodesReply });
    return new Map(nodes.map((node) => [node['node-name'], node]));
  }

  async #images() {
    const nodes = await this.#nodes();
    return this.target.disks.map((disk) => {
      const node = nodes.get(imageNode(disk));
      if (node !== undefined) return { disk, node };
      throw new CodedError('replication/unsupported', 'an earlier release started this VM without '
        + 'a block node for snapshots; migrate it once, or stop and start it');
    });
  }

  /** In bytes, by the disks' names. */
  async sizes(): Promise<ReadonlyMap<string, number>> {
    const images = await this.#images();
    return new Map(images.map(({ disk, node }) => [disk, node.image['virtual-size']]));
  }

  /** The bitmaps that every disk has. Failure: replication/unsupported. */
  async bitmaps(excluded: readonly string[] = []): Promise<readonly Bitmap[]> {
    const all = (await this.#images()).flatMap(({ disk, node }) => (node['dirty-bitmaps'] ?? [])
      .map((bitmap) => (excluded.includes(disk) ? { ...bitmap, count: 0 } : bitmap)));
    return [...Map.groupBy(all, ({ name = '' }) => name)]
      .filter(([name, parts]) =>
        name.startsWith(prefixes.bitmap) && parts.length === this.target.disks.length)
      .map(([name, parts]) => ({
        mark: name.slice(prefixes.bitmap.length),
        dirtyBytes: parts.reduce((sum, { count }) => sum + count, 0),
        isRecording: parts.some(({ recording }) => recording),
      }));
  }

  #onBitmaps(verb: string, marks: readonly string[], more: object = {}): Action[] {
    return this.target.disks.flatMap((disk) => marks.map((mark) => ({
      type: `block-dirty-bitmap-${verb}`,
      data: { node: imageNode(disk), name: bitmapOf(mark), ...more },
    })));
  }

  /** Starts a bitmap in a VMM whose guest has not run yet. */
  async track(mark: string): Promise<void> {
    const actions = this.#onBitmaps('add', [mark], { granularity: granularityBytes });
    await this.#run('transaction', { actions });
  }

  /** Not a transaction, which would drain the guest's I/O. */
  async forget(marks: readonly string[]): Promise<void> {
    for (const { type, data } of this.#onBitmaps('remove', marks)) {
      await this.#run(type, { ...data });
    }
  }

  /** Merges bitmaps into the first and removes the others. */
  async merge([first, ...rest]: readonly string[]): Promise<void> {
    if (first === undefined || rest.length === 0) return;
    for (const disk of this.target.disks) {
      await this.#run('block-dirty-bitmap-merge',
        { node: imageNode(disk), target: bitmapOf(first), bitmaps: rest.map(bitmapOf) });
    }
    await this.forget(rest);
  }

  /** Sets a mark, serves the disks to `readDisk` and returns the time of the mark. */
  read(plan: ReadPlan, readDisk: ReadDisk): Promise<number> {
    const reading = this.#read(plan, readDisk);
    this.#reading = reading.catch(() => undefined);
    return reading;
  }

  async #read(plan: ReadPlan, readDisk: ReadDisk): Promise<number> {
    const { qmp, paths } = this.target;
    const disks = this.target.disks.filter((disk) => !plan.excluded.includes(disk));
    const { signal, changes: [changes] } = plan;
    signal.throwIfAborted();
    if (Date.now() < this.#avoidMirrorsUntilMs && (await busyMirrors(qmp)).length > 0) {
      throw new CodedError('vmm/timeout', 'snapshots would stall the guest during its migration');
    }
    let [markedAtMs, hasScratchFailed] = [0, false];
    const begin = (): Promise<void> =>
      plan.around(async () => { markedAtMs = await this.#open(plan, disks); });
    const readAll = async (): Promise<void> => {
      for (const disk of disks) {
        signal.throwIfAborted();
        const source = { socketPath: paths.nbdSocket, exportName: `${plan.mark}-${disk}` };
        await unlessAborted(
          readDisk(disk, source, changes === undefined ? null : bitmapOf(changes)), signal);
      }
    };
    const stopListening = qmp.onEvent(({ name, data }) => {
      hasScratchFailed ||= name === 'QUORUM_REPORT_BAD'
        && !isOfOtherSnapshot(String(data['node-name']), plan.mark);
    });
    // A live pass waits for the store, so a mirror goes on meanwhile.
    await (plan.snapshot
      ? withMirrorsPaused(qmp, signal, () => begin().then(readAll).finally(() => this.#close()))
      : withMirrorsPaused(qmp, signal, begin).then(readAll).finally(() => this.tidy())
    ).finally(stopListening);
    if (!hasScratchFailed) return markedAtMs;
    throw new CodedError('repository/spool-full', `no room for a snapshot in ${paths.directory}`);
  }

  async #open(plan: ReadPlan, disks: readonly string[]): Promise<number> {
    const { mark, recording, changes, snapshot } = plan;
    const { qmp, paths } = this.target;
    this.#mayBeOpen = true;
    const jobs = snapshot ? await this.#prepareSnapshot(mark, disks) : [];
    const markedAtMs = Date.now();
    // Jobs first: they drain the guest's requests.
    await this.#run('transaction', { actions: [
      ...jobs, ...this.#onBitmaps('disable', recording),
      ...this.#onBitmaps('add', [mark], { granularity: granularityBytes }),
    ] });
    await this.merge(changes);
    await startNbdServer(qmp, paths.nbdSocket);
    for (const disk of disks) {
      const node = snapshot ? `${prefixes.view}${disk}` : imageNode(disk);
      if (snapshot) {
        await this.#run('blockdev-add', {
          driver: 'snapshot-access', 'node-name': node, file: `cbw-${disk}`, 'read-only': true });
      }
      await this.#run('block-export-add', {
        type: 'nbd', id: `${prefixes.job}${disk}`, name: `${mark}-${disk}`, 'node-name': node,
        bitmaps: changes.slice(0, 1).map((one) => ({ node: imageNode(disk), name: bitmapOf(one) })),
      });
    }
    return markedAtMs;
  }

  /**
   * Adds the nodes that take old blocks before the guest overwrites them, and returns the jobs. If
   * a scratch file were the target, its failure would fail the guest's write: a quorum with a null
   * node absorbs the error and reports it in an event.
   */
  async #prepareSnapshot(mark: string, disks: readonly string[]): Promise<Action[]> {
    const { paths, uid } = this.target;
    const jobs: Action[] = [];
    if (this.#luksHeader === undefined) {
      const key = await readKey(paths);
      this.#luksHeader = key === null ? null : newLuksHeader(key);
    }
    const header = this.#luksHeader;
    for (const { disk, node } of await this.#images()) {
      if (!disks.includes(disk)) continue;
      const [filename, size] = [join(paths.directory, 'scratch'), node.image['virtual-size']];
      const target = `${prefixes.scratch}${disk}`;
      try {
        const file = await open(filename, 'w', 0o600);
        await Promise.all([
          file.truncate(size + (header === null ? 0 : luksPayloadOffset)), file.chown(uid, uid),
          header && file.writeFile(header),
        ]).finally(() => file.close());
        const scratch = { driver: 'file', filename, locking: 'off', cache: { 'no-flush': true } };
        await this.#run('blockdev-add', {
          driver: 'quorum', 'node-name': target, 'vote-threshold': 1, 'read-pattern': 'fifo',
          // QEMU delays repeated events about one node name, so each snapshot uses a new one.
          children: [{
            ...header === null ? scratch : luksOver(scratch),
            'node-name': `${scratchFilePrefix(mark)}${disk}`,
          }, { driver: 'null-co', size }],
        });
      } finally {
        await rm(filename, { force: true });
      }
      // QEMU warns that it does not know the target's cluster size. A raw file has none.
      jobs.push({ type: 'blockdev-backup', data: {
        'job-id': `${prefixes.job}${disk}`, device: imageNode(disk), target, sync: 'none',
        'filter-node-name': `cbw-${disk}`,
      } });
    }
    return jobs;
  }

  /** Removes any snapshot and export. The bitmaps stay. */
  async tidy(): Promise<void> {
    if (this.#mayBeOpen) await withMirrorsPaused(this.target.qmp, undefined, () => this.#close());
  }

  /** Like `tidy`, after the current read has ended, and even if a mirror is busy. */
  async quiesce(): Promise<void> {
    await this.#reading;
    if (this.#mayBeOpen) await this.#close();
  }

  async #close(): Promise<void> {
    await removeExports(this.target.qmp, prefixes.job);
    const nodes = [...(await this.#nodes()).keys()];
    const remove = async (prefix: string): Promise<void> => {
      for (const name of nodes.filter((one) => one.startsWith(prefix))) {
        // An export or job lets go of its node a moment after its end.
        await retryOnError(() => this.#run('blockdev-del', { 'node-name': name }), {
          timeoutMs: graphTimeoutMs, intervalMs: 2,
          isTransient: (error) => error instanceof QmpRefusal && !/find/i.test(error.description),
        });
      }
    };
    await remove(prefixes.view);
    for (const disk of this.target.disks.filter((one) => nodes.includes(`cbw-${one}`))) {
      await ignoreRefusal(
        this.#run('block-job-cancel', { device: `${prefixes.job}${disk}`, force: true }));
    }
    await remove(prefixes.scratch);
    this.#mayBeOpen = false;
  }
}
