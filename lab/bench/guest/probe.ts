/**
 * `probe.ts ORDER`, in the client's namespace: gives a guest one load after the other, and prints
 * its speeds as JSON. The outside client is not used, because its pings are a load of their own.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { retryOnError } from '../../../lib/poll.ts';
import { redisAt } from '../../client/redis-writer.ts';
import { WitnessLine } from '../../client/witness-line.ts';
import type { Speeds } from './summary.ts';

export interface ProbeOrder {
  readonly address: string;
  readonly redisPort: number;
  readonly witnessPort: number;
  /** Of each load. */
  readonly durationMs: number;
  readonly bootMsMax: number;
}

const echoText = 'x'.repeat(65_536);
const echoesInFlight = 4;

const { address, redisPort, witnessPort, durationMs, bootMsMax } =
  JSON.parse(process.argv[2] ?? '') as ProbeOrder;
const patience = { timeoutMs: bootMsMax, intervalMs: 500 };

/** By this machine's clock, so that a guest whose clock is slow gains nothing. */
const perSecond = (amount: number, sinceMs: number): number =>
  Math.round(amount * 1000 / (performance.now() - sinceMs));

/** Lifts the limit `rate` of a load, and returns how fast its `counter` grows. */
async function witnessSpeed(witness: WitnessLine, rate: string, counter: string): Promise<number> {
  const first = await witness.ask({ op: 'set', [rate]: Number.MAX_SAFE_INTEGER });
  const beganMs = performance.now();
  await sleep(durationMs);
  const last = await witness.ask({ op: 'set', [rate]: 0 });
  return perSecond(Number(last[counter]) - Number(first[counter]), beganMs);
}

/** Redis does not log an ECHO, so the disk has no part in it. */
async function echoSpeed(): Promise<number> {
  const redis = await retryOnError(() =>
    redisAt({ address, port: redisPort }).on('error', () => undefined).connect(), patience);
  const beganMs = performance.now();
  let bytes = 0;
  await Promise.all(Array.from({ length: echoesInFlight }, async () => {
    while (performance.now() < beganMs + durationMs) {
      if (await redis.echo(echoText) !== echoText) throw new Error('an echo came back changed');
      bytes += echoText.length;
    }
  }));
  redis.destroy();
  return perSecond(bytes, beganMs);
}

async function measure(): Promise<Speeds> {
  const witness =
    await retryOnError(() => WitnessLine.open({ address, port: witnessPort }), patience);
  // It answers once it has filled its working set.
  await witness.ask({ op: 'set', order: 'random', pages: 'partial' }, bootMsMax);
  await witness.ask({ op: 'start' });
  const speeds = {
    memoryPagesPerSecond: await witnessSpeed(witness, 'dirtyRateBytesPerSecond', 'pagesWritten'),
    networkBytesPerSecond: await echoSpeed(),
    // Last, because the host may go on writing.
    diskBytesPerSecond: await witnessSpeed(witness, 'diskRateBytesPerSecond', 'diskBytesWritten'),
  };
  const { selfCheckFailures } = await witness.ask({ op: 'verify' });
  witness.close();
  if (selfCheckFailures > 0) throw new Error(`${selfCheckFailures} self-check failures`);
  return speeds;
}

try {
  process.stdout.write(JSON.stringify(await measure()));
} catch (error) {
  process.stderr.write(`guest ${address}: ${(error as Error).message}`);
  process.exit(1);
}
