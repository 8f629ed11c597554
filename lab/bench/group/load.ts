/** Clients that commit one thing after the other, all at once, and what they see of it. */
import { quantile } from '../../../lib/quantile.ts';
import { cpuSecondsOf } from '../../processes.ts';

/** Returns when so many bytes are safe. */
export type Commit = (bytes: number) => Promise<void>;

export interface Load {
  /** One a client. */
  readonly commits: readonly Commit[];
  readonly bytes: number;
  readonly seconds: number;
  /** Before that, not counted. */
  readonly warmupSeconds: number;
  /** Processes whose CPU time is counted. */
  readonly pids: readonly number[];
  readonly interrupted: AbortSignal;
}

/** Times of one commit, as its client saw it. */
export interface LoadSample {
  readonly commitsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  /** Of all counted processes together; null without any. */
  readonly cpuMsPerCommit: number | null;
}

/** Lets every client commit for so long; answers how long each commit took. */
async function commitFor(
  seconds: number, { commits, bytes, interrupted }: Load,
): Promise<readonly number[]> {
  const endMs = performance.now() + seconds * 1_000;
  const times: number[] = [];
  await Promise.all(commits.map(async (commit) => {
    for (let nowMs = performance.now(); nowMs < endMs;) {
      interrupted.throwIfAborted();
      await commit(bytes);
      const doneMs = performance.now();
      times.push(doneMs - nowMs);
      nowMs = doneMs;
    }
  }));
  return times;
}

const cpuMsOf = (pids: readonly number[]): number =>
  pids.reduce((sum, pid) => sum + cpuSecondsOf(pid).hostSeconds * 1_000, 0);

/** Measures one load. Fails with the first commit that does. */
export async function measureLoad(load: Load): Promise<LoadSample> {
  await commitFor(load.warmupSeconds, load);
  const [startedMs, cpuMs] = [performance.now(), cpuMsOf(load.pids)];
  const times = await commitFor(load.seconds, load);
  const seconds = (performance.now() - startedMs) / 1_000;
  return {
    commitsPerSecond: times.length / seconds,
    p50Ms: quantile(times, 0.5), p99Ms: quantile(times, 0.99), maxMs: quantile(times, 1),
    cpuMsPerCommit: load.pids.length === 0 ? null : (cpuMsOf(load.pids) - cpuMs) / times.length,
  };
}
