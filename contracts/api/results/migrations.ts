/** The plan and the outcome of a migration. */
import { z } from 'zod';
import { optional } from '../requests.ts';
import { amount, count, failure, failures, named, text, texts, truth } from './fields.ts';
import { cloudInstance, costEstimate, nextChoices, wholeDiskSteps } from './clouds.ts';

const prediction = named('MigrationPrediction', {
  outlook: text, totalMs: amount.nullable(), downtimeMs: amount.nullable(),
  totalRange: z.object({ lowMs: amount, highMs: amount }).optional(), deadline: text.optional(),
});

const survey = named('MigrationSurvey', {
  memoryBytes: amount.nullable(), diskBytes: amount.nullable(), prediction, gaps: failures,
  sendBytesPerSecond: amount.nullable(),
  link: z.object({ bytesPerSecond: amount, from: text, ageMs: amount }).nullable(),
  writes: z.object({ watchedMs: amount, dirtyBytesPerSecond: amount, workingSetBytes: amount })
    .nullable(),
});

const progress = named('TransferProgress', {
  phase: text, paused: truth, round: count, bytesPlanned: amount, bytesDone: amount,
  etaMs: amount.nullable(), estimatedDowntimeMs: amount.nullable(),
});

export const migrationPlan = named('MigrationPlan', {
  vm: text,
  ...optional({
    kind: text.describe('`planned` or `under-way`; absent for a move to or from a cloud'),
    source: text, target: text, offline: truth, obstacles: failures, warnings: failures,
    keptBytes: amount, survey: survey.nullable(), migration: text, progress: progress.nullable(),
    from: text, to: text, repository: text, instanceType: text.nullable(), cost: costEstimate,
    guestChanges: texts, guestCopy: text, notes: texts, nextChoices, wholeDiskSteps,
  }),
});

const figures = named('MigrationFigures', {
  mode: text, totalMs: amount, downtimeMs: amount, rounds: count, convergence: text,
  bytesOnWire: amount, memoryBytesSent: amount, diskBytesSent: amount, postCopyFaults: count,
  totalParts: z.object({
    connectMs: amount, diskMs: amount, memoryMs: amount, downtimeMs: amount, closingMs: amount,
  }).nullable(),
  downtimeParts: z.object({
    stopMs: amount, lastPassMs: amount, deviceStateMs: amount, flushMs: amount, commitMs: amount,
    gateMs: amount, startedMs: amount, resumeMs: amount,
  }),
  ...optional({ bytesHeld: amount, throttlePercent: amount, predicted: prediction }),
});

export const migrationOutcome = named('MigrationOutcome', {
  kind: text.describe('`completed`, `cancelled`, `failed` or `damaged`'),
  migration: text, vm: text, source: text.nullable(), target: text,
  ...optional({
    figures, digest: text, epochBefore: count, epochAfter: count, offline: truth,
    wasOnTarget: truth, wasRebooted: truth, by: text, runsOn: text.nullable(),
    warnings: failures, failure, compensationFailures: failures,
    exactness: z.object({
      kind: text, detail: text, wrongPageCount: count, repairedPageCount: count,
      damagedPageCount: count,
    }),
    cloud: z.object({
      instance: cloudInstance.nullable(), changedBytes: amount, bytesSent: amount,
      cost: costEstimate, notes: texts,
    }),
  }),
});
