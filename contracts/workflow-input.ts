/**
 * Parsers for the input of every public workflow. Pure.
 *
 * A short input names only the subject; every other field has a default, unknown fields are
 * refused, and times and rates may be text such as "2h" or "1Gbit". A complete input has `version`
 * and every field of its type. It may carry unknown fields, and its defaults keep the behaviour of
 * callers that know neither `throwOnFailure` nor `sameHost`.
 */
import { z } from 'zod';
import { isCloudName } from './cloud/places.ts';
import { specChanges, type EditVmInput } from './guest/edit.ts';
import { snapshotName } from './guest/snapshot.ts';
import type { CloneVmInput, RevertVmInput, SnapshotVmInput } from './guest/snapshot.ts';
import { cloudMoveOptions } from './cloud/move.ts';
import { defaultEvacuationPolicy } from './evacuation.ts';
import type { EvacuateHostInput } from './evacuation.ts';
import { defaultHostFailoverPolicy } from './host-failover.ts';
import type { FailoverHostInput, FailoverSiteInput } from './host-failover.ts';
import {
  evacuationRequestLengthMax, isHostName, isRequestId, isSiteName, isVmName,
} from './identity.ts';
import type { RequestId } from './identity.ts';
import { countField, fromText, repositoryName } from './input/fields.ts';
import { checkInput } from './input/problems.ts';
import { limits } from './limits.ts';
import { defaultPolicy } from './migration.ts';
import type { MigrateVmInput } from './migration.ts';
import { engines } from './migration/engine.ts';
import { pathModes } from './migration/path-mode.ts';
import type { PlanMigrationInput } from './migration/plan.ts';
import { transports } from './migration/transport.ts';
import { defaultVerification, verificationModes } from './migration/verification.ts';
import { anyHost } from './placement/advice.ts';
import type { PlaceVmInput } from './placement/advice.ts';
import { rebalanceDefaults, rebalanceLimitMax } from './placement/rebalance.ts';
import type { RebalanceInput } from './placement/rebalance.ts';
import { placementPolicies } from './placement/rules.ts';
import type { MaintainRepositoryInput } from './recovery/maintenance.ts';
import type { RunDrillInput } from './recovery/drill.ts';
import { drillPlan } from './recovery/plan.ts';
import { pointOfVm } from './recovery/point-choice.ts';
import type { ConnectVmInput, RestoreVmInput } from './recovery/restore.ts';
import type { FailbackSiteInput } from './sites/failback.ts';
import type { ReprotectVmInput } from './sites/reprotection.ts';
import { parseDurationMs, parseRate } from './units.ts';
import type {
  CreateVmInput, DeleteVmInput, FailoverVmInput, ResolveVmInput, StopVmInput, VmInput,
} from './vm-lifecycle.ts';

/** Facts about the run that the request id is derived from. */
export interface RunContext {
  readonly runId: RequestId;
  /** Each firing of a Schedule is a new request, even if the input names one. */
  readonly isScheduled: boolean;
}

const nameRule = "a-z, 0-9 and '-', starting with a letter";
const vm = z.string(`a VM name of 1 to 40 of ${nameRule}, e.g. "db"`).refine(isVmName);
const host = z.string(`a host name of 1 to 30 of ${nameRule}, e.g. "h2"`).refine(isHostName);
const place = z.string(`a host name of 1 to 30 of ${nameRule}, e.g. "h2", or a cloud`)
  .refine((text) => isHostName(text) || isCloudName(text) || text === anyHost).default(anyHost);
const site = z.string(`a site name of 1 to 30 of ${nameRule}, e.g. "west"`).refine(isSiteName);
const requestOf = (lengthMax: number) =>
  z.string(`1 to ${lengthMax} of A-Z, a-z, 0-9, '.', '_' and '-', e.g. "ticket-42"`)
    .max(lengthMax).refine(isRequestId).optional();
const request = requestOf(64);
const duration = z.preprocess(fromText((text) => parseDurationMs(text, 'ms')),
  z.number('a time of up to ten years, e.g. "90s" or "2h" (a number is milliseconds)')
    .min(0).max(limits.durationMsMax));
const rate = z.preprocess(fromText(parseRate),
  z.int('a rate, e.g. "100MB/s", "1Gbit" or "none" (a number is bytes per second)').min(0));
const fenceProof = z.string('text, e.g. "power is off"').nullable().default(null);
const minuteOfDay = countField(0, 24 * 60, 22 * 60);
const minuteMs = 60_000;

/** `z.strictObject` for a short input, `z.looseObject` for a complete one. */
type Group = <Shape extends z.ZodRawShape>(shape: Shape) => z.ZodObject<Shape>;

/** Each key without a unit is a shorter spelling of the key with one, and takes precedence. */
const migrationPolicy = (group: Group) => group({
  downtimeBudgetMs: duration.default(defaultPolicy.downtimeBudgetMs),
  downtimeBudget: duration.optional(),
  bandwidthBytesPerSecond: rate.default(defaultPolicy.bandwidthBytesPerSecond),
  bandwidth: rate.optional(),
  deadlineMs: duration.default(defaultPolicy.deadlineMs),
  deadline: duration.optional(),
  postCopy: z.enum(['never', 'when-needed']).default(defaultPolicy.postCopy),
  laneCount: countField(1, limits.laneCountMax, 4).default(defaultPolicy.laneCount),
  exactness: z.enum(verificationModes).default(defaultVerification),
  transport: z.enum(transports).optional(),
  engine: z.enum(engines).optional(),
  rdma: z.boolean().optional(),
  acceptLoss: z.boolean().optional(),
  throttlePercentMax: countField(0, limits.throttlePercentMax, 50).optional(),
  pathMode: z.enum(pathModes).optional(),
  sharePercent: countField(1, 99, 50).optional(),
}).transform(({ downtimeBudget, bandwidth, deadline, ...policy }) => ({
  ...policy, downtimeBudgetMs: downtimeBudget ?? policy.downtimeBudgetMs,
  bandwidthBytesPerSecond: bandwidth ?? policy.bandwidthBytesPerSecond,
  deadlineMs: deadline ?? policy.deadlineMs,
})).prefault({});

const evacuationPolicy = (group: Group) => group({
  cordon: z.boolean().default(defaultEvacuationPolicy.cordon),
  targets: z.array(host).nullable().default(null),
  concurrency: countField(1, limits.evacuationConcurrencyMax, 4)
    .default(defaultEvacuationPolicy.concurrency),
  bandwidthBytesPerSecond: rate.default(defaultEvacuationPolicy.bandwidthBytesPerSecond),
  bandwidth: rate.optional(),
  order: z.enum(['large-first', 'small-first', 'name']).default(defaultEvacuationPolicy.order),
  first: z.array(vm).default([]),
  window: group({ fromMinute: minuteOfDay, untilMinute: minuteOfDay }).nullable().default(null),
  move: migrationPolicy(group),
  historyEventsMax: z.int().min(1).default(defaultEvacuationPolicy.historyEventsMax),
}).transform(({ bandwidth, ...policy }) => ({
  ...policy, bandwidthBytesPerSecond: bandwidth ?? policy.bandwidthBytesPerSecond,
})).prefault({});

const failoverPolicy = (group: Group, proof: z.ZodDefault) => group({
  targets: z.array(host).nullable().default(null),
  concurrency: countField(1, limits.failoverConcurrencyMax, 4)
    .default(defaultHostFailoverPolicy.concurrency),
  first: z.array(vm).default([]),
  after: z.array(group({ vm, needs: vm })).default([]),
  fenceProof: proof,
}).prefault({});

const hasPath = (value: unknown, path: string): boolean => path.split('.').reduce<unknown>(
  (parent, key) => (parent as Record<string, unknown> | null | undefined)?.[key], value,
) !== undefined;

const migrationPaths = ['downtimeBudgetMs', 'bandwidthBytesPerSecond', 'postCopy', 'deadlineMs'];
const under = (parent: string, keys: readonly string[]): string[] =>
  keys.map((key) => `${parent}.${key}`);

/** `completeWith` lists the paths that have a default here and are set in a complete input. */
export function parser<Input>(
  workflow: string, completeWith: readonly string[],
  shapeOf: (group: Group, isComplete: boolean) => z.ZodRawShape,
): (raw: unknown, context: RunContext) => Input {
  return (raw, { runId, isScheduled }) => {
    const isComplete = ['version', ...completeWith].every((path) => hasPath(raw, path));
    const group = (isComplete ? z.looseObject : z.strictObject) as Group;
    const shape = shapeOf(group, isComplete);
    const schema = group({
      version: z.literal(1).default(1), throwOnFailure: z.boolean().default(!isComplete), ...shape,
    });
    const input: Record<string, unknown> =
      checkInput({ schema, value: raw, source: `input of ${workflow}` });
    const named = input['request'] as string | undefined;
    if ('request' in shape && named === undefined) input['request'] = runId;
    else if (named !== undefined && isScheduled && input['carried'] === undefined) {
      const room = evacuationRequestLengthMax - runId.length - 1;
      input['request'] = `${named.slice(0, room)}.${runId}`;
    }
    return input as Input;
  };
}

export const parseMigrateVmInput = parser<MigrateVmInput>(
  'migrateVm', ['request', ...under('policy', migrationPaths)], (group, isComplete) => ({
    vm, target: place, request, policy: migrationPolicy(group), cloud: cloudMoveOptions.optional(),
    far: group({ site, address: z.string().min(1), port: countField(1, 65_535, 7401) }).optional(),
    sameHost: z.enum(['succeed', 'refuse']).default(isComplete ? 'refuse' : 'succeed'),
  }));

export const parsePlanMoveInput = parser<PlanMigrationInput>(
  'planMove', ['request', ...under('policy', migrationPaths)],
  (group) => ({ vm, target: host, request, policy: migrationPolicy(group) }));

const placementPolicy = z.enum(placementPolicies).optional();

export const parsePlaceVmInput = parser<PlaceVmInput>(
  'placeVm', ['throwOnFailure'], () => ({ vm, policy: placementPolicy }));

const rebalanceInput = parser<RebalanceInput & { readonly cooldown?: number }>(
  'rebalanceVms', ['request'], (group) => ({
    request, policy: placementPolicy, move: migrationPolicy(group),
    limit: countField(1, rebalanceLimitMax, 20).default(rebalanceDefaults.limit),
    cooldownMs: duration.default(rebalanceDefaults.cooldownMs), cooldown: duration.optional(),
  }));

export function parseRebalanceInput(raw: unknown, context: RunContext): RebalanceInput {
  const { cooldown, ...input } = rebalanceInput(raw ?? {}, context);
  return { ...input, cooldownMs: cooldown ?? input.cooldownMs };
}

export const parseEvacuateHostInput = parser<EvacuateHostInput>(
  'evacuateHost', ['request', 'policy.concurrency', ...under('policy.move', migrationPaths)],
  (group) => (
    { host, request: requestOf(evacuationRequestLengthMax), policy: evacuationPolicy(group) }));

export const parseCreateVmInput = parser<CreateVmInput>(
  'createVm', ['request', 'start'], () => ({
    // The workflow's first step checks the rest of the spec.
    spec: z.looseObject({ name: vm }), host: host.optional(), request,
    start: z.boolean().default(true), recovery: z.array(site).optional(),
  }));

export const parseStartVmInput = parser<VmInput>('startVm', ['request'], () => ({ vm, request }));

export const parseDeleteVmInput = parser<DeleteVmInput>(
  'deleteVm', ['request'], () => ({ vm, request, destroyed: z.boolean().optional() }));

export const parseStopVmInput = parser<StopVmInput>(
  'stopVm', ['request', 'graceMs'], () => ({ vm, request, graceMs: duration.default(minuteMs) }));

export const parseRebootVmInput = parser<StopVmInput>(
  'rebootVm', ['request', 'graceMs'], () => ({ vm, request, graceMs: duration.default(minuteMs) }));

export const parseEditVmInput = parser<EditVmInput>('editVm', ['request', 'graceMs'], () => ({
  vm, request, changes: specChanges, restart: z.boolean().default(false),
  discardDisks: z.array(z.string().max(40)).max(limits.diskCountMax).optional(),
  graceMs: duration.default(minuteMs),
}));

export const parseReadVmLogsInput = parser<VmInput>(
  'readVmLogs', ['request'], () => ({ vm, request }));

export const parseResolveVmInput = parser<ResolveVmInput>(
  'resolveVm', ['request'], () => ({ vm, request, choice: z.enum(['accept', 'cold']) }));

export const parseRestoreVmInput = parser<RestoreVmInput>(
  'restoreVm', ['request', 'wait'], () => ({
    vm, request, point: pointOfVm, as: vm.optional(), host: host.optional(),
    repository: drillPlan.shape.repository.optional(), wait: z.boolean().default(false),
    replace: z.boolean().default(false), earlierVm: z.boolean().optional(),
    graceMs: duration.optional(),
  }));

export const parseSnapshotVmInput = parser<SnapshotVmInput>(
  'snapshotVm', ['request'], () => ({ vm, request, snapshot: snapshotName }));

export const parseRevertVmInput = parser<RevertVmInput>('revertVm', ['request', 'wait'], () => ({
  vm, request, snapshot: snapshotName, graceMs: duration.default(minuteMs),
  wait: z.boolean().default(false), earlierVm: z.boolean().optional(),
}));

export const parseCloneVmInput = parser<CloneVmInput>('cloneVm', ['request', 'wait'], () => ({
  vm, request, as: vm, snapshot: snapshotName.optional(), host: host.optional(),
  wait: z.boolean().default(false),
}));

export const parseConnectVmInput = parser<ConnectVmInput>(
  'connectVm', ['request', 'force'], () => ({ vm, request, force: z.boolean().default(false) }));

export const parseRunDrillInput = parser<RunDrillInput>(
  'runDrill', ['request'], () => ({ plan: drillPlan, request }));

export const parseFailoverVmInput = parser<FailoverVmInput>(
  'failoverVm', ['request', 'epoch'], () => ({
    vm, request, epoch: z.int().min(0).optional(), to: host.nullable().default(null), fenceProof,
    fencedHost: host.optional(),
  }));

export const parseFailoverHostInput = parser<FailoverHostInput>(
  'failoverHost', under('policy', Object.keys(defaultHostFailoverPolicy)),
  (group) => ({ host, policy: failoverPolicy(group, fenceProof) }));

export const parseFailoverSiteInput = parser<FailoverSiteInput>(
  'failoverSite', under('policy', Object.keys(defaultHostFailoverPolicy)), (group) => ({
    site, offeredOnly: z.boolean().default(false),
    policy: failoverPolicy(group, z.null('null: a site cannot be fenced').default(null)),
  }));

export const parseMaintainRepositoryInput = parser<MaintainRepositoryInput>(
  'maintainRepository', [], () => ({ repository: repositoryName }));

export const parseFailbackSiteInput = parser<FailbackSiteInput>(
  'failbackSite', ['graceMs'], () => ({ site, graceMs: duration.default(minuteMs) }));

export const parseReprotectVmInput = parser<ReprotectVmInput>(
  'reprotectVm', ['waitMs'], () => (
    { vm, recovery: z.array(site).nullable().default(null), waitMs: duration.default(minuteMs) }));
