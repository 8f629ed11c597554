/**
 * Fills the migration link with nothing but bytes: lanes of ours, in the clear for comparison, and
 * iperf3 with as many streams, between the same two namespaces.
 */
import { execFileSync, spawn } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import type { PathMode } from '../../../contracts/migration/path-mode.ts';
import { quantile } from '../../../lib/quantile.ts';
import { runCommand } from '../../command.ts';
import type { Lab } from '../../lab.ts';
import { fillByOpenssl } from './openssl-fill.ts';

export const linkContenders = [
  'tls', 'quic', 'plain', 'openssl', 'iperf3', 'iperf3-zerocopy',
] as const;
export type LinkContender = (typeof linkContenders)[number];

/** One way to fill the link. */
export interface LinkFill {
  readonly contender: LinkContender;
  /** Namespaces of both ends, and the address of the far one. */
  readonly near: string;
  readonly far: string;
  readonly address: string;
  /** Connections beside each other. */
  readonly lanes: number;
  /** Counted, after a warm-up that is not. */
  readonly seconds: number;
  readonly warmupSeconds: number;
  /** Congestion control of all but our lanes, which choose theirs; null: the system's. */
  readonly control: string | null;
  /** TCP connections of each of our lanes; null: as many as the path needs. */
  readonly connections: number | null;
  /** Of our lanes, as `migrate` has them: the part of the path, 0 to 1, and a mode by hand. */
  readonly share: number | null;
  readonly mode: PathMode | null;
}

/** What arrived of the payload, and what both ends used for it. */
export interface LinkSample {
  readonly bytesPerSecond: number;
  readonly cpuSecondsPerGigabyte: number;
  /** Of several jobs: Jain's index of their rates, 1 when they are equal. */
  readonly jain?: number;
  /** Round trips of small datagrams beside the lanes. */
  readonly foregroundMsP50?: number;
  readonly foregroundMsP99?: number;
  /** How many connections TLS lanes had most of the time, why, and when they first had them. */
  readonly connectionCount?: number;
  readonly reason?: string;
  readonly foundAfterSeconds?: number;
  /** Means of what they measured of the path. */
  readonly jitterMs?: number;
  readonly lostPart?: number;
}

const ours = z.object({ bytes: z.int(), seconds: z.number(), cpuSeconds: z.number() });
const looks = z.array(z.object({
  at: z.number(), connections: z.int(), reason: z.string(), jitterMs: z.number(),
  lostPart: z.number(),
}));
const goodput = ours.extend({ echoesMs: z.array(z.number()), warmupLooks: looks, looks });
const theirs = z.object({
  end: z.object({
    sum_received: z.object({ bytes: z.number(), seconds: z.number() }),
    cpu_utilization_percent: z.object({ host_total: z.number(), remote_total: z.number() }),
  }),
});

/** From bytes, seconds and seconds of CPU. Pure. */
export const sampleOf = (
  { bytes, seconds, cpuSeconds }: z.infer<typeof ours>,
): LinkSample => ({
  bytesPerSecond: bytes / seconds, cpuSecondsPerGigabyte: cpuSeconds / (bytes / 1e9),
});

/** What `iperf3 --json` says; it knows CPU as percents of its own time. Pure. */
export function sampleOfIperf(text: string): LinkSample {
  const { end } = theirs.parse(JSON.parse(text));
  const { bytes, seconds } = end.sum_received;
  const { host_total: near, remote_total: far } = end.cpu_utilization_percent;
  return sampleOf({ bytes, seconds, cpuSeconds: (near + far) / 100 * seconds });
}

const sum = (values: readonly number[]): number => values.reduce((all, one) => all + one, 0);

/** What the program that opens lanes says. Pure. */
export function sampleOfLanes(text: string): LinkSample {
  const told = goodput.parse(JSON.parse(text));
  const sample = {
    ...sampleOf(told),
    foregroundMsP50: quantile(told.echoesMs, 0.5), foregroundMsP99: quantile(told.echoesMs, 0.99),
  };
  const settings = Map.groupBy(told.looks, ({ connections, reason }) => `${connections} ${reason}`);
  const usual = [...settings.values()].toSorted((a, b) => b.length - a.length)[0]?.[0];
  if (usual === undefined) return sample;
  const first = told.warmupLooks.find(({ connections }) => connections === usual.connections);
  const mean = (name: 'jitterMs' | 'lostPart'): number =>
    sum(told.looks.map((look) => look[name])) / told.looks.length;
  return {
    ...sample, connectionCount: usual.connections, reason: usual.reason,
    foundAfterSeconds: (first ?? usual).at, jitterMs: mean('jitterMs'), lostPart: mean('lostPart'),
  };
}

/** Rate and CPU of all jobs together; the rest is the first one's. Pure. */
export function sampleOfJobs(jobs: readonly LinkSample[]): LinkSample {
  const rates = jobs.map(({ bytesPerSecond }) => bytesPerSecond);
  const all = sum(rates);
  const jain = all ** 2 / (jobs.length * sum(rates.map((rate) => rate ** 2)));
  return {
    ...jobs[0], bytesPerSecond: all, ...(jobs.length > 1 ? { jain } : {}),
    cpuSecondsPerGigabyte:
      sum(jobs.map((job) => job.cpuSecondsPerGigabyte * job.bytesPerSecond)) / all,
  };
}

const isOurs = (contender: LinkContender): boolean => ['tls', 'quic', 'plain'].includes(contender);

/** Null, or why a contender can't take part here. */
export function missingFor(contender: LinkContender): string | null {
  if (isOurs(contender)) return null;
  const program = contender === 'openssl' ? contender : 'iperf3';
  try {
    execFileSync(program, [program === 'openssl' ? 'version' : '--version'], { stdio: 'ignore' });
    return null;
  } catch {
    return `${program} is not installed: apt-get install ${program}`;
  }
}

const firstIperfPort = 5_201;

/** Fills the link once, as job `job` from 0. Failure: internal with the program's last words. */
export async function fillLink(
  lab: Lab, program: string, fill: LinkFill, job: number,
): Promise<LinkSample> {
  const { contender, warmupSeconds, ...settings } = fill;
  const { near, far, address, lanes, seconds, control } = settings;
  const timeoutMs = (seconds + warmupSeconds + 60) * 1_000;
  if (contender === 'openssl') return sampleOf(await fillByOpenssl(lab, fill));
  if (isOurs(contender)) {
    const words = Object.entries({ ...settings, kind: contender, warmup: warmupSeconds })
      .map(([key, value]) => `${key}=${value ?? ''}`);
    return sampleOfLanes(await runCommand([program, ...words], { timeoutMs }));
  }
  const within = (namespace: string, ...words: string[]): string[] =>
    ['netns', 'exec', namespace, 'iperf3', '--port', String(firstIperfPort + job), ...words];
  const server = spawn('ip', within(far, '--server', '--one-off'), { stdio: 'ignore' });
  try {
    // It says nothing when it listens, and a client that comes too early ends.
    await sleep(500);
    return sampleOfIperf(await runCommand(['ip', ...within(near, '--json',
      '--client', address, '--parallel', String(lanes), '--time', String(seconds),
      '--omit', String(warmupSeconds), ...(contender === 'iperf3' ? [] : ['--zerocopy']),
      ...(control === null ? [] : ['--congestion', control]))], { timeoutMs }));
  } finally {
    server.kill('SIGKILL');
  }
}
