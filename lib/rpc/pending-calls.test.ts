import { afterEach, expect, it, vi } from 'vitest';
import { encodeFrame } from './frames.ts';
import { PendingCalls } from './pending-calls.ts';

afterEach(() => void vi.useRealTimers());

function attach(calls: PendingCalls<string>): string[] {
  const sent: string[] = [];
  calls.attach((id, request) => sent.push(`${id} ${request}`));
  return sent;
}

it('repeats a read from its start after a lost connection, and a write only if it was never sent', async () => {
  const calls = new PendingCalls<string>({ openCountMax: 2 });
  const [read, write, queued] = ['read', 'write', 'write'].map((request) => calls.call(request));
  expect(attach(calls)).toEqual(['1 read', '2 write']);
  calls.receive(1, ['stale'], { more: true });
  calls.detach((request) => (request === 'write' ? new Error('outcome unknown') : null));
  await expect(write).rejects.toThrow('outcome unknown');
  expect(attach(calls)).toEqual(['1 read', '3 write']);
  calls.receive(3, ['done']);
  calls.receive(1, ['fresh']);
  expect([await read, await queued]).toEqual([['fresh'], ['done']]);
});

it('gives each part the whole timeout, does not count the queue, and drops a late reply', async () => {
  vi.useFakeTimers();
  const calls = new PendingCalls<string>(
    { openCountMax: 1, timeout: { afterMs: 100, expire: () => new Error('late') } });
  const sent = attach(calls);
  const results = Promise.allSettled(['a', 'b', 'c'].map((request) => calls.call(request)));
  vi.advanceTimersByTime(99);
  calls.receive(1, [1], { more: true });
  vi.advanceTimersByTime(99);
  expect(sent).toEqual(['1 a']);
  vi.advanceTimersByTime(1);
  calls.fail(1, new Error('too late'));
  expect(sent).toEqual(['1 a', '2 b']);
  calls.end(new Error('closed'));
  expect(await results).toMatchObject(['late', 'closed', 'closed'].map((message) => ({ reason: { message } })));
  await expect(calls.call('d')).rejects.toThrow('closed');
  expect([sent.length, vi.getTimerCount()]).toEqual([2, 0]);
});

it('refuses a request that fits no frame, and frees its place', async () => {
  const calls = new PendingCalls<string>({ openCountMax: 1 });
  calls.attach((id, request) => calls.receive(id, [encodeFrame(request).length]));
  await expect(calls.call('x'.repeat(1 << 24))).rejects.toMatchObject({ code: 'input/invalid' });
  expect(await calls.call('x')).toEqual([7]);
});
