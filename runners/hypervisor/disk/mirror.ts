/**
 * Disk copying while the guest writes: NBD exports at the target, mirror jobs at the source.
 * Decides when a mirror counts as complete. mirror-end.ts ends jobs, the switchover orders the
 * steps, and the data plane carries the bytes.
 */
import { CodedError } from '../../../contracts/failures.ts';
import { QmpRefusal, type QmpClient } from '../qmp/client.ts';
import { blockJobsReply, blockNodesReply } from '../qmp/replies.ts';
import { diskNode } from '../command-line.ts';
import { withGraphLock } from './graph-lock.ts';
import { ignoreRefusal, mirrorJob, mirrorNode, removeMirrorNode } from './mirror-end.ts';
import { removeExports, startNbdServer } from './nbd-server.ts';

/** Poll interval inside the blackout, ms: one question takes 0.3. */
const pollEveryMsStopped = 1;

const exportPrefix = 'export-';
const exportId = (disk: string): string => `${exportPrefix}${disk}`;

/** Whether guest writes reach the target after or before the guest sees them complete. */
export type MirrorMode = 'background' | 'write-blocking';

/** A mirror's progress; `bytesTotal` grows with guest writes. */
export interface MirrorProgress {
  readonly disk: string;
  readonly bytesTotal: number;
  readonly bytesDone: number;
  readonly ready: boolean;
  /** Every guest write reaches the target before it completes. Null if QEMU cannot report it. */
  readonly activelySynced: boolean | null;
  /** The job stopped after a failed write to the target; the guest is unaffected. */
  readonly failed: boolean;
  /** The target had no room for it. */
  readonly isFull: boolean;
}

/** Serves the disks on a socket that the VMM makes. */
export async function openExports(
  qmp: QmpClient,
  options: {
    readonly disks: readonly string[]; readonly socketPath: string;
    /** Defaults to true; must be false beside a running guest. */
    readonly writable?: boolean;
    /** Dirty bitmap that readers may ask for; it must not change any more. */
    readonly bitmap?: string;
  },
): Promise<void> {
  if (options.disks.length === 0) return;
  await startNbdServer(qmp, options.socketPath);
  for (const disk of options.disks) {
    await qmp.execute('block-export-add', {
      arguments: {
        type: 'nbd',
        id: exportId(disk),
        'node-name': diskNode(disk),
        name: disk,
        writable: options.writable ?? true,
        ...(options.bitmap === undefined ? {} : { bitmaps: [options.bitmap] }),
      },
    });
  }
}

/**
 * Removes the exports of a migration; resolves when no connection can write any more. Must be
 * done before the guest starts. Nothing happens when there are none.
 */
export async function closeExports(qmp: QmpClient): Promise<void> {
  const otherCount = await removeExports(qmp, exportPrefix);
  if (otherCount === 0) await ignoreRefusal(qmp.execute('nbd-server-stop'));
}

/** Like `closeExports`, but the server stays: replication may be about to add an export to it. */
export async function withdrawExports(qmp: QmpClient): Promise<void> {
  await removeExports(qmp, exportPrefix);
}

/** Source: starts copying one disk to the export of that name behind `socketPath`. */
export async function startMirror(
  qmp: QmpClient,
  options: {
    readonly disk: string;
    readonly socketPath: string;
    /** 0 = no cap. */
    readonly bandwidthBytesPerSecond: number;
    readonly mode: MirrorMode;
    /** Most that is read and not answered yet; QEMU's default without. */
    readonly inFlightBytes?: number;
    /** Copies only allocated clusters. All others must read as zeros on both sides. */
    readonly skipsHoles?: boolean;
  },
): Promise<void> {
  const { disk } = options;
  await qmp.execute('blockdev-add', {
    arguments: {
      driver: 'nbd',
      'node-name': mirrorNode(disk),
      export: disk,
      server: { type: 'unix', path: options.socketPath },
    },
  }).catch((error: unknown) => {
    // QEMU connects at once, so a refusal means that the target or the link is gone.
    throw error instanceof QmpRefusal ? new CodedError('disk/mirror', error.detail, error) : error;
  });
  try {
    await withGraphLock(qmp, () => qmp.execute('blockdev-mirror', {
      arguments: {
        'job-id': mirrorJob(disk),
        device: diskNode(disk),
        target: mirrorNode(disk),
        sync: options.skipsHoles === true ? 'top' : 'full',
        'copy-mode': options.mode,
        speed: options.bandwidthBytesPerSecond,
        ...(options.inFlightBytes === undefined ? {} : { 'buf-size': options.inFlightBytes }),
        // The target may vanish: the guest must never notice, so the job stands and its disk goes
        // on. One that ends by itself would free what writes of the guest still use (cancelMirror).
        'on-target-error': 'stop',
        'on-source-error': 'report',
      },
    }));
  } catch (error) {
    await removeMirrorNode(qmp, disk);
    throw new CodedError(
      'disk/mirror',
      error instanceof Error ? error.message : String(error),
      error,
    );
  }
}

/** Source: returns the progress of a disk's mirror; null when there is no such job. */
export async function mirrorProgress(qmp: QmpClient, disk: string): Promise<MirrorProgress | null> {
  const jobs = await qmp.execute('query-block-jobs', { reply: blockJobsReply });
  const job = jobs.find((candidate) => candidate.device === mirrorJob(disk));
  if (job === undefined) return null;
  return {
    disk,
    bytesTotal: job.len,
    bytesDone: job.offset,
    ready: job.ready && job.status === 'ready',
    activelySynced: job['actively-synced'] ?? null,
    failed: job['io-status'] !== 'ok' || job.error !== undefined,
    isFull: job['io-status'] === 'nospace',
  };
}

/** How a job that ended calls a full target: as text. */
const noSpaceLeft = /no space left/i;

/**
 * Source: derives a mirror's failure from its last sample (null: it has ended) and the events since
 * `sinceEvent`, a mark from before its start: `disk/full` if the target ran out of space, else
 * `disk/mirror`.
 */
export function mirrorFailure(
  qmp: Pick<QmpClient, 'seenSince'>,
  options: {
    readonly disk: string; readonly sinceEvent: number; readonly look: MirrorProgress | null;
  },
): CodedError {
  const { disk, sinceEvent, look } = options;
  const end = qmp
    .seenSince('BLOCK_JOB_COMPLETED', sinceEvent)
    .findLast(({ data }) => data['device'] === mirrorJob(disk));
  const said = end?.data['error'];
  const why = typeof said === 'string' ? said
    : look === null ? 'the copy ended before it was in sync' : 'a write to the target failed';
  return look?.isFull === true || noSpaceLeft.test(why)
    ? new CodedError('disk/full', `${disk}: the target has no room left for it (${why})`)
    : new CodedError('disk/mirror', `${disk}: ${why}`);
}

/** Whether the mode of a running mirror can change (block-job-change, QEMU 8.2). */
export function canChangeMirrorMode(qmp: QmpClient): boolean {
  const { major, minor } = qmp.greeting;
  return major > 8 || (major === 8 && minor >= 2);
}

/** Source: asks for write-blocking and does not wait until it is in force. */
export async function askWriteBlocking(qmp: QmpClient, disk: string): Promise<void> {
  await qmp.execute('block-job-change', {
    arguments: { id: mirrorJob(disk), type: 'mirror', 'copy-mode': 'write-blocking' },
  });
}

/**
 * Source: makes every guest write reach the target before it completes. Returns false before QEMU
 * 8.2, where a running job keeps its initial mode.
 */
export async function switchToWriteBlocking(
  qmp: QmpClient,
  options: { readonly disk: string; readonly timeoutMs: number },
): Promise<boolean> {
  if (!canChangeMirrorMode(qmp)) return false;
  await askWriteBlocking(qmp, options.disk);
  await pollMirror(
    qmp,
    { ...options, everyMs: 10 },
    async (progress) => progress.activelySynced === true,
  );
  return true;
}

/** Source: changes the cap of a running copy; 0 = none. */
export async function setMirrorSpeed(
  qmp: QmpClient,
  options: { readonly disk: string; readonly bandwidthBytesPerSecond: number },
): Promise<void> {
  await qmp.execute('block-job-set-speed', {
    arguments: { device: mirrorJob(options.disk), speed: options.bandwidthBytesPerSecond },
  });
}

/**
 * Source, after `stopVcpus`: waits until no block is dirty and none is in flight. The job stays, so
 * that an abort goes on with it. Its progress alone may be 100 ms old; the dirty bitmap is exact.
 */
export async function waitMirrorDrained(
  qmp: QmpClient,
  options: { readonly disk: string; readonly timeoutMs: number },
): Promise<void> {
  await pollMirror(qmp, { ...options, everyMs: pollEveryMsStopped }, async (progress) => {
    if (!progress.ready || progress.bytesDone !== progress.bytesTotal) return false;
    if (progress.activelySynced === true) return true;
    return (await dirtyBytes(qmp, options.disk)) === 0;
  });
}

async function dirtyBytes(qmp: QmpClient, disk: string): Promise<number> {
  const nodes = await qmp.execute('query-named-block-nodes', {
    arguments: { flat: true },
    reply: blockNodesReply,
  });
  const node = nodes.find((candidate) => candidate['node-name'] === diskNode(disk));
  // That of a mirror has no name; others are no matter here.
  return (node?.['dirty-bitmaps'] ?? []).filter(({ name }) => name === undefined)
    .reduce((sum, bitmap) => sum + bitmap.count, 0);
}

export async function pollMirror(
  qmp: QmpClient,
  options: { readonly disk: string; readonly timeoutMs: number; readonly everyMs: number },
  done: (progress: MirrorProgress) => Promise<boolean>,
): Promise<void> {
  const until = performance.now() + options.timeoutMs;
  for (;;) {
    const progress = await mirrorProgress(qmp, options.disk);
    if (progress === null || progress.failed) {
      throw new CodedError('disk/mirror', `${options.disk}: the job ended before it was in sync`);
    }
    if (await done(progress)) return;
    if (performance.now() > until) {
      throw new CodedError('vmm/timeout', `${options.disk}: mirror after ${options.timeoutMs} ms`);
    }
    await new Promise((resolve) => {
      setTimeout(resolve, options.everyMs);
    });
  }
}
