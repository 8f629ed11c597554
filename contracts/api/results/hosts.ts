/** Results of evacuations, failovers and rollouts. */
import { z } from 'zod';
import {
  amount, count, failure, failures, listOf, named, text, textByName, texts, truth, vmResults,
} from './fields.ts';
import { failoverTimes } from './vms.ts';

const kind = text.describe('`completed`, `partial`, `cancelled` or `failed`');
const vmRow = {
  vm: text, state: text, target: text.nullable(), startedAtMs: amount.nullable(),
  endedAtMs: amount.nullable(), failure: failure.nullable(), warnings: failures.optional(),
};

export const evacuationOutcome = named('EvacuationOutcome', {
  kind, host: text, movedCount: count, skipped: vmResults, warnings: vmResults.optional(),
  totalMs: amount, movesMs: amount, by: text.nullable(), failure: failure.nullable(),
});

export const evacuationStatus = named('EvacuationStatus', {
  host: text, request: text, phase: text, paused: truth, startedAtMs: amount,
  opensAtMs: amount.nullable(), cancelledBy: text.nullable(), outcome: evacuationOutcome.nullable(),
  waitingFor: z.object({ what: text, sinceMs: amount }).nullable(),
  policy: z.object({
    cordon: truth, targets: texts.nullable(), concurrency: count, bandwidthBytesPerSecond: amount,
    order: text, first: texts,
  }),
  rows: listOf('EvacuationRow', {
    ...vmRow, migration: text.nullable(), attempts: count, retryAtMs: amount.nullable(),
    memoryBytes: amount, diskBytes: amount,
    refusals: listOf('HostRefusal', { host: text, code: text, detail: text }),
  }),
  refused: listOf('RefusedCommand', { vm: text, migration: text, command: text, failure })
    .optional(),
});

export const failoverOutcome = named('FailoverOutcome', {
  kind, host: text.optional(), site: text.optional(), totalMs: amount, failure: failure.nullable(),
  rows: listOf('FailoverRow', { ...vmRow, epoch: count, parts: failoverTimes.optional() }),
});

export const rolloutOutcome = named('RolloutOutcome', {
  name: text, change: z.object({ kind: text, name: text, value: text }), startedAtMs: amount,
  phase: text, hosts: textByName, rollbackMs: amount.nullable(), stoppedBy: text.nullable(),
  warnings: texts, failure: failure.nullable(), outcome: text.nullable(),
  waves: listOf('Wave', {
    hosts: texts, percent: amount.optional(), state: text, approvedBy: text.nullable(),
    checks: listOf('GateCheck',
      { figure: text, host: text.nullable(), verdict: text, detail: text }),
  }),
});
