import { getEventListeners } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { queryObjects } from 'node:v8';
import { expect, it } from 'vitest';
import { abortably } from './follow.ts';

it('leaves no listener on the client after waits that overlap a garbage collection', async () => {
  const waiter = { closed: new AbortController().signal } as Parameters<typeof abortably>[0];
  const end = Promise.withResolvers<void>();
  const waits = [1, 2, 3].map(() => abortably(waiter, undefined, () => end.promise));
  await nextTurn();
  // It runs a full collection.
  queryObjects(AbortController);
  expect(getEventListeners(waiter.closed, 'abort')).toHaveLength(3);
  end.resolve();
  await Promise.all(waits);
  expect(getEventListeners(waiter.closed, 'abort')).toEqual([]);
});
