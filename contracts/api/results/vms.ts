/** Results of the operations on one VM. */
import { z } from 'zod';
import { optional } from '../requests.ts';
import { amount, count, failure, failures, listOf, named, text, texts } from './fields.ts';

export const failoverTimes = named('FailoverTimes',
  { detectMs: amount, decideMs: amount, startMs: amount, totalMs: amount });

export const lifecycleOutcome = named('LifecycleOutcome', {
  kind: text.describe('`completed`, `failed` or `cancelled`'), vm: text, host: text.nullable(),
  ...optional({
    runState: text, epoch: count, incarnation: text.nullable(), project: text, parts: failoverTimes,
    changes: listOf('SpecChange', { field: text, from: z.unknown(), to: z.unknown() }),
    warnings: failures, failure, compensationFailures: failures,
  }),
});

const restoredPoint = named('RestoredPoint', { sequence: count, branch: text, takenAtMs: amount });

export const restoreOutcome = named('RestoreOutcome', {
  ...lifecycleOutcome.shape, point: restoredPoint.nullable(), undoPoint: restoredPoint.nullable(),
});

export const explanation = named('Explanation', {
  state: text, because: texts, waitsFor: text.nullable(), on: text.nullable(),
  sinceMs: amount.nullable(), nextCommand: text.nullable(),
});
