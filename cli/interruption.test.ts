import { expect, it } from 'vitest';
import { waitsOf } from './interruption.ts';

const never = (): Promise<never> => new Promise(() => {});

function terminal() {
  const { promise: interrupted, resolve: interrupt } = Promise.withResolvers<void>();
  return { until: waitsOf({ interrupted }), interrupt };
}

it('lets the innermost wait answer, however long its answer takes', async () => {
  const { until, interrupt } = terminal();
  const result = until(async (outer) => {
    const inner = await until(never);
    await new Promise((resolve) => setImmediate(resolve));
    return { inner, isOuterAborted: outer.aborted };
  });
  interrupt();
  expect(await result).toEqual({ inner: null, isOuterAborted: false });
});

it('ends the outer wait once the inner one is over', async () => {
  const { until, interrupt } = terminal();
  let signal: AbortSignal | undefined;
  expect(await until(async (outer) => {
    signal = outer;
    await until(async () => 'started');
    interrupt();
    return never();
  })).toBeNull();
  expect(signal?.aborted).toBe(true);
});
