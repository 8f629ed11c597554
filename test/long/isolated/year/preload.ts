/**
 * Loaded into each Node process of a cluster whose wall clock jumps by days. Timers count on the
 * monotonic clock, so after each jump this fires the slow ones that would have come due.
 */
import childProcess, { type SpawnOptions } from 'node:child_process';
import { syncBuiltinESMExports } from 'node:module';
import { basename } from 'node:path';
import timers from 'node:timers/promises';

/** Faster timers come by themselves while the test waits. */
const slowMsMin = 60_000;
/** The delay of each slow timer, by the function that fires it. */
const slowTimers = new Map<() => void, number>();
const [realInterval, realSleep, realSpawn] = [setInterval, timers.setTimeout, childProcess.spawn];

function interval(work: (...args: unknown[]) => void, ms = 0, ...args: unknown[]): NodeJS.Timeout {
  const timer = realInterval(work, ms, ...args);
  const fire = (): void => {
    if (Reflect.get(timer, '_destroyed') === true) slowTimers.delete(fire);
    else work(...args);
  };
  if (ms >= slowMsMin) slowTimers.set(fire, ms);
  return timer;
}

function sleep(...[ms = 0, value, options]: Parameters<typeof realSleep>): Promise<unknown> {
  if (ms < slowMsMin) return realSleep(ms, value, options);
  const due = new AbortController();
  const fire = (): void => due.abort();
  const signal = AbortSignal.any([due.signal, ...options?.signal ? [options.signal] : []]);
  slowTimers.set(fire, ms);
  return realSleep(ms, value, { ...options, signal })
    .catch((error: unknown) => (due.signal.aborted ? value : Promise.reject(error)))
    .finally(() => slowTimers.delete(fire));
}

/** The clock's library removes itself from the environment, and the units set NODE_OPTIONS. */
function spawn(program: string, args: readonly string[], options: SpawnOptions) {
  if (basename(program) !== 'node') return realSpawn(program, args, options);
  const env = options?.env ?? process.env;
  return realSpawn(program, args, { ...options, env: {
    ...env, ...Object.fromEntries(new URL(import.meta.url).searchParams),
    NODE_OPTIONS: `${env['NODE_OPTIONS'] ?? ''} --import=${import.meta.url}`,
  } });
}

Object.assign(globalThis, { setInterval: interval });
Object.assign(timers, { setTimeout: sleep });
Object.assign(childProcess, { spawn });
syncBuiltinESMExports();

let seenMs = Date.now();
realInterval(() => {
  const passedMs = Date.now() - seenMs;
  seenMs += passedMs;
  for (const [fire] of [...slowTimers].filter(([, ms]) => ms <= passedMs)) fire();
}, 250).unref();
