import { expect, test } from 'vitest';
import { pollUntil } from './poll.ts';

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
