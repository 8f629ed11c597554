import { expect, test } from 'vitest';
import { pollUntil, retryOnError } from './poll.ts';

const options = { timeoutMs: 60_000, intervalMs: 1 };

test('returns the first result, even 0', async () => {
  const results = [null, undefined, false, 0, 1] as const;
  let calls = 0;
  expect(await pollUntil(() => results[calls++], options)).toBe(0);
  expect(calls).toBe(4);
});

test('checks once when there is no time, and returns null on timeout', async () => {
  expect(await pollUntil(() => 'ready', { timeoutMs: 0 })).toBe('ready');
  expect(await pollUntil(() => false, { timeoutMs: 5, intervalMs: 1 })).toBeNull();
});

test('ends on an error from the check and on abort', async () => {
  await expect(pollUntil(() => Promise.reject(new Error('gone')), options)).rejects.toThrow('gone');
  await expect(pollUntil(() => null, { ...options, signal: AbortSignal.abort() }))
    .rejects.toMatchObject({ name: 'AbortError' });
});

test('retries an action until it succeeds, times out or fails for good', async () => {
  let calls = 0;
  const thirdTime = (): Promise<null> =>
    (++calls % 3 === 0 ? Promise.resolve(null) : Promise.reject(new Error(`call ${calls}`)));
  expect(await retryOnError(thirdTime, options)).toBeNull();
  await expect(retryOnError(thirdTime, { timeoutMs: 0 })).rejects.toThrow('call 4');
  await expect(retryOnError(thirdTime, { ...options, isTransient: () => false }))
    .rejects.toThrow('call 5');
});
