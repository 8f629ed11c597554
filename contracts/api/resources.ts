/** The responses of the HTTP API. The server drops every field that is not listed here. */
import { z } from 'zod';

const text = z.string();
const textOrNull = text.nullable();
const texts = z.array(text);
const ms = z.number();

/** An object that is passed on as the CLI prints it with `--json`. */
export const details = z.custom<object>((value) => typeof value === 'object' && value !== null)
  .meta({ id: 'Details', type: 'object', additionalProperties: true });

const failureFields = { code: text, message: text, detail: text, remedy: text };
export const failure = z.object(failureFields).meta({ id: 'Failure' });
const failureOrNull = z.object(failureFields).nullable();

/** RFC 9457, with a code of contracts/failures/table.ts. */
export const problem = z.object({
  type: text, title: text, status: z.int(), detail: text, code: text, remedy: text,
}).meta({ id: 'Problem' });
export type Problem = z.infer<typeof problem>;

export const operationView = z.object({
  id: text,
  kind: text.describe('The workflow type, such as `migrateVm`'),
  state: z.enum(['running', 'succeeded', 'failed', 'cancelled']),
  workflowId: text, workflowUrl: textOrNull, startedAtMs: ms, endedAtMs: ms.nullable(),
  percent: z.number().optional(),
  progress: details.optional().describe('While it runs; the fields depend on `kind`'),
  result: details.optional().describe('The outcome, also that of a failed operation'),
  failure: failure.optional(),
  warnings: z.array(text).optional().describe('About the input; only in the answer to the start'),
}).meta({ id: 'Operation' });
export type OperationView = z.infer<typeof operationView>;

const runningOperation = operationView
  .pick({ id: true, kind: true, workflowId: true, startedAtMs: true })
  .extend({ vm: text.optional(), project: text.optional(), actor: text.optional() })
  .meta({ id: 'RunningOperation' });

export const runningOperations = z.object({
  running: z.array(runningOperation),
  isComplete: z.boolean().describe('False if older ones may be running too'),
});

export const change = z.object({ changed: z.boolean().describe('False if it was so already') })
  .meta({ id: 'Change' });

export const vm = z.object({
  vm: text, state: text, host: textOrNull, epoch: z.number(),
  target: textOrNull.describe('Of the running or latest migration'),
  migration: textOrNull, vcpuCount: z.int(), memoryBytes: z.int(),
  hostSilentSinceMs: ms.nullable(), project: text.optional(),
  addresses: texts, repository: text.optional().describe('Set if the VM is protected'),
  cloud: text.optional().describe('Set if the VM is in a cloud'),
  libvirtDomain: text.optional().describe('Set if libvirt manages the VM'),
  labels: z.record(text, text).optional(),
  createdAtMs: ms.optional().describe('Tells it from an earlier VM of the same name'),
  spec: details.optional().describe('Only for a single VM, and without cloud-init data'),
  protection: z.object({
    rpoMs: ms.nullable(), fencing: text, group: textOrNull,
    applicationConsistentEveryMs: ms.nullable(), excludedDisks: texts.optional(),
  }).optional().describe('Only for a single VM'),
}).meta({ id: 'Vm' });

export const host = z.object({
  host: text, cordoned: z.boolean(), silent: z.boolean(), silentForMs: ms, joinedAtMs: ms,
  vms: texts, vmsStarting: texts, labels: details, facts: details, gossip: details.optional(),
  problems: z.array(z.object({ check: text, problem: text })).optional()
    .describe('Its failing health checks, failed systemd units included'),
}).meta({ id: 'Host' });

export const edgeHost = z.object({
  host: text, state: text, silentForMs: ms, vmCount: z.int(), pending: z.array(details),
}).meta({ id: 'EdgeHost' });

export const site = z.object({
  name: text, isSelf: z.boolean(), isPrimary: z.boolean(), hasVote: z.boolean(),
  isLiar: z.boolean(), standing: text, score: z.number(), offences: texts,
}).meta({ id: 'Site' });

export const status = z.object({
  parts: z.array(z.object({ name: text, address: textOrNull, problem: textOrNull })),
  hostCount: z.int().optional(), vmCount: z.int().optional(),
  migrations: z.array(z.object({
    migration: text, vm: text, source: textOrNull, target: textOrNull, phase: textOrNull,
    percent: z.number().nullable(),
  })),
}).meta({ id: 'Status' });

export const migrationRow = z.object({
  migration: text, vm: text, source: text, target: text, phase: text, outcome: text,
  startedAtMs: ms, closedAtMs: ms.nullable(),
}).meta({ id: 'MigrationRow' });

export const migration = z.object({
  migration: text, workflowUrl: textOrNull, phase: text, percent: z.number(), etaMs: ms.nullable(),
  attempt: z.int(), lastFailure: textOrNull,
  status: details.describe('Policy, transfer progress and, at the end, `outcome`'),
}).meta({ id: 'Migration' });

export const evacuation = z.object({
  host: text, workflowUrl: textOrNull, status: details, progress: details, closedAs: textOrNull,
}).meta({ id: 'Evacuation' });

const excludedDisks = z.array(text).optional().describe('Disks that a restore leaves blank');

export const protection = z.object({
  vm: text, host: text, repository: text, state: text, rpoMs: ms.nullable(),
  pointAgeMs: ms.nullable(), lagMs: ms.nullable(), failure: failureOrNull,
  missed: z.object({ sinceMs: ms, reason: text }).nullable(),
  progress: z.object({ bytesDone: z.number(), bytesTotal: z.number() }).nullable(),
  reportAgeMs: ms.optional(), recoveryRisk: failure.optional(), excludedDisks,
}).meta({ id: 'Protection' });

export const strandedVm = z.object({
  vm: text, host: text, silentForMs: ms, desired: text, repository: textOrNull,
  action: text.describe('`recover`, `failover`, or `wait` if only its own host can start it'),
  needs: text.describe('What you must state of its host: `nothing`, `fence` or `host-destroyed`'),
  pointAgeMs: ms.nullable().describe('Of the point that a recovery would boot'),
  pointFailure: failureOrNull,
}).meta({ id: 'StrandedVm' });

const earlierVm = z.boolean().optional().describe('It belongs to an earlier VM of the same name');

export const point = z.object({
  repository: text, branch: text, sequence: z.int(), capturedAtMs: ms, storedAtMs: ms,
  consistency: text, changedBytes: z.int(), salvage: z.boolean(), earlierVm, excludedDisks,
  isRequested: z.boolean().optional().describe('A backup has asked for it'),
}).meta({ id: 'Point' });

export const snapshot = z.object({
  name: text, createdAtMs: ms, repository: text, branch: text, sequence: z.int(), earlierVm,
}).meta({ id: 'Snapshot' });

export const specVersion = z.object({
  version: z.int(), atMs: ms,
  changes: z.array(z.object({ field: text, from: z.unknown(), to: z.unknown() })),
}).meta({ id: 'SpecVersion' });

export const repository = z.object({
  name: text, url: text, region: textOrNull, endpoint: textOrNull,
}).meta({ id: 'Repository' });

export const drill = z.object({
  id: text, workflowUrl: textOrNull, startedAtMs: ms, state: text, steps: z.array(details),
  signed: details.optional().describe('The signed report, once the drill has ended'),
}).meta({ id: 'Drill' });

export const rolloutRow = z.object({ name: text, change: text, state: text, startedAtMs: ms })
  .meta({ id: 'RolloutRow' });

export const rollout = z.object({
  name: text, change: details, startedAtMs: ms, phase: text, paused: z.boolean(),
  summary: text.describe('The change as `rollout start` takes it'), workflowUrl: textOrNull,
  waves: z.array(details), hosts: details, soakEndsAtMs: ms.nullable(), stoppedBy: textOrNull,
  warnings: texts, failure: failureOrNull, outcome: textOrNull,
}).meta({ id: 'Rollout' });

export const flag = z.object({
  name: text, description: text, default: text, on: texts, off: texts, ignoredBy: texts,
}).meta({ id: 'Flag' });

export const firing = z.object({
  workflowId: text, runsAs: textOrNull, startedAtMs: ms, endedAtMs: ms.nullable(), outcome: text,
  failure: failureOrNull,
}).meta({ id: 'Firing' });

export const schedule = z.object({
  name: text, action: text, summary: text, when: text, paused: z.boolean(), nextAtMs: z.array(ms),
  firedCount: z.int(), skippedCount: z.int(), missedCount: z.int(), firings: z.array(firing),
  url: textOrNull, catchUpMs: ms.optional(),
  input: z.unknown().optional().describe('Of its workflow; only for a single schedule'),
  warnings: z.array(text).optional().describe('Why a new schedule may not do what was meant'),
}).meta({ id: 'Schedule' });

export const cloud = z.object({
  cloud: text, vms: z.array(z.object({ vm: text, instance: text })),
}).meta({ id: 'Cloud' });

export const functionChanges = z.object({
  hosts: z.array(z.object({ host: text, state: text, failure: failureOrNull })),
}).meta({ id: 'FunctionChanges' });
