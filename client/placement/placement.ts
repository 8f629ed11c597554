/** Placement: labels and rules, where a VM would go, and rebalancing. */
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { rethrowOutdatedLedger } from '../../contracts/outdated-ledger.ts';
import { placeVmType } from '../../contracts/placement/advice.ts';
import type { PlacementAdvice } from '../../contracts/placement/advice.ts';
import {
  rebalanceDefaults, rebalanceLimitMax, rebalanceStatusQuery, rebalanceVmsType, rebalanceWorkflowId,
} from '../../contracts/placement/rebalance.ts';
import type {
  RebalanceOutcome, RebalancePlan, RebalanceSettings, RebalanceStatus,
} from '../../contracts/placement/rebalance.ts';
import {
  hostLabelPrefix, hostLabels, labelKey, labelValue, placementField, placementPolicies,
} from '../../contracts/placement/rules.ts';
import type { Labels, PlacementPolicy, VmPlacement } from '../../contracts/placement/rules.ts';
import { brokenRule } from '../../placement/constraints.ts';
import { numberLabel, numericLabels, placementHosts, placementVm } from '../../placement/fleet.ts';
import type { ClientContext, OptionName } from '../context.ts';
import { abortably, pollProgress } from '../follow.ts';
import type { WaitOptions } from '../follow.ts';
import { hearHosts } from '../host-status/gossip.ts';
import { findHost } from '../hosts.ts';
import { proposeOne } from '../ledger/propose-one.ts';
import { policyOf, policyOptionNames } from '../migration-options.ts';
import type { PolicyOptions } from '../migration-options.ts';
import {
  durationText, invalid, readChoice, readCount, readDurationMs, readHostName, readRequestId,
  readVmName, refuseUnknownOptions,
} from '../parse.ts';
import type { Duration } from '../parse.ts';
import { planner } from './planner.ts';

/** Labels to set; null removes one. */
export type LabelChanges = Readonly<Record<string, string | null>>;

/** The options of a migration apply to each one. */
export interface RebalanceOptions extends PolicyOptions {
  /** The most migrations. Default: 20. */
  readonly limit?: number | string | undefined;
  /** How long a VM stays after a migration. Default: 30 minutes. */
  readonly cooldown?: Duration | undefined;
  /** For the VMs that name no policy. Default: balanced. */
  readonly policy?: PlacementPolicy | undefined;
}

export interface VmRules {
  readonly labels: Labels;
  readonly placement: VmPlacement;
  /** A hard rule that the VM breaks on its present host. */
  readonly violation: string | null;
}

export interface Placements {
  /** Returns the host's labels afterwards. */
  labelHost(host: string, changes: LabelChanges): Promise<Labels>;
  /** Patches the VM's labels, and replaces its placement if one is given. Moves nothing. */
  labelVm(vm: string, changes: LabelChanges, placement?: VmPlacement): Promise<VmRules>;
  /** Where a migration without a target would go, and why. */
  explain(vm: string, options?: Pick<RebalanceOptions, 'policy'>): Promise<PlacementAdvice>;
  planRebalance(options?: RebalanceOptions): Promise<RebalancePlan>;
  /** Plans and migrates, or joins the rebalancing that runs, and waits for its end. */
  rebalance(options?: RebalanceOptions & WaitOptions<RebalanceStatus>): Promise<RebalanceOutcome>;
  /** Cancels the running migration if it still can, and starts no more. */
  cancelRebalance(): Promise<void>;
}

const readLabels = (value: LabelChanges): LabelChanges => checkInput({
  schema: z.record(labelKey, labelValue.nullable(), { error: ({ code }) =>
    (code === 'invalid_key' ? "a key of 1 to 57 of a-z, 0-9, '.' and '-'" : undefined) }),
  value, source: 'labels' });

const readPolicy = (text: string | undefined, name: OptionName) => (text === undefined ? {}
  : { policy: readChoice({ text, option: name('policy'), choices: placementPolicies }) });

export function rebalanceSettingsOf(
  options: RebalanceOptions, name: OptionName,
): RebalanceSettings {
  refuseUnknownOptions(options, ['limit', 'cooldown', 'policy', ...policyOptionNames]);
  const { limit = rebalanceDefaults.limit, cooldown, policy } = options;
  return {
    limit:
      readCount({ text: String(limit), option: name('limit'), min: 1, max: rebalanceLimitMax }),
    cooldownMs: cooldown === undefined ? rebalanceDefaults.cooldownMs
      : readDurationMs({ text: durationText(cooldown), option: name('cooldown'), bareUnit: 's' }),
    ...readPolicy(policy, name),
  };
}

async function labelHost(context: ClientContext, name: string, given: LabelChanges) {
  const [host, changes] = [readHostName(name), Object.entries(readLabels(given))];
  for (const [key, value] of changes) {
    if (value === null || !numericLabels.includes(key)) continue;
    if (numberLabel({ [key]: value }, key) === null) throw invalid(value, `${key} is a number`);
  }
  const set = Object.fromEntries(changes.map(([key, value]) => [hostLabelPrefix + key, value]));
  if (changes.length > 0) {
    await proposeOne(context, { kind: 'configure-host', host, set })
      .catch(rethrowOutdatedLedger('labels'));
  }
  return hostLabels(findHost(host, await (await context.backend.ledger()).listHosts()).settings);
}

async function labelVm(
  context: ClientContext, name: string, changes: LabelChanges, placement?: VmPlacement,
): Promise<VmRules> {
  const vm = readVmName(name);
  if (Object.keys(changes).length > 0 || placement !== undefined) {
    await proposeOne(context, {
      kind: 'label-vm', vm, labels: readLabels(changes), ...(placement && {
        placement: checkInput({ schema: placementField, value: placement, source: 'placement' }) }),
    }).catch(rethrowOutdatedLedger('labels'));
  }
  const ledger = await context.backend.ledger();
  const [hosts, entries] = await Promise.all([ledger.listHosts(), ledger.listVms()]);
  const entry = entries.find((one) => one.vm === vm);
  if (entry === undefined) throw new CodedError('vm/unknown', vm);
  return {
    labels: entry.spec.labels ?? {}, placement: entry.spec.placement ?? {},
    violation: brokenRule(placementVm(entry), placementHosts(hosts, entries)),
  };
}

async function explain(
  context: ClientContext, name: string, { policy }: Pick<RebalanceOptions, 'policy'> = {},
): Promise<PlacementAdvice> {
  const input = { vm: readVmName(name), ...readPolicy(policy, context.optionName) };
  const request = readRequestId({ text: undefined, world: context.world });
  const { runProbe } = await import('../temporal/runs.ts');
  return runProbe(await context.backend.temporal(), {
    type: placeVmType, workflowId: `place/${input.vm}/${request}`, input,
    workflowExecutionTimeout: '5 minutes',
  });
}

/** The host or cloud that placement would choose. Failure: evacuation/no-target. */
export async function choiceFor(context: ClientContext, vm: string): Promise<HostName> {
  const { choice, failure } = await explain(context, vm);
  if (failure !== null) throw new CodedError(failure.code, failure.detail);
  return choice as HostName;
}

async function rebalance(
  context: ClientContext,
  { onProgress, signal: given, ...options }: RebalanceOptions & WaitOptions<RebalanceStatus> = {},
): Promise<RebalanceOutcome> {
  const { optionName, backend } = context;
  const settings = rebalanceSettingsOf(options, optionName);
  const input = { ...settings, move: policyOf(options, optionName) };
  const [client, { startRun }] =
    await Promise.all([backend.temporal(), import('../temporal/runs.ts')]);
  const handle = (await startRun<RebalanceOutcome>(client, {
    type: rebalanceVmsType, workflowId: rebalanceWorkflowId, input,
    workflowIdConflictPolicy: 'USE_EXISTING',
  }))!;
  return abortably(context, given, (signal) => Promise.race([
    client.withAbortSignal(signal, () => handle.result()),
    ...(onProgress === undefined ? [] : [pollProgress(context, {
      read: () => handle.query<RebalanceStatus>(rebalanceStatusQuery),
      outcomeOf: (): RebalanceOutcome | null => null, everyMs: 1_000, onProgress, signal,
    })]),
  ]));
}

export const placementsOf = (context: ClientContext): Placements => ({
  labelHost: (host, changes) => labelHost(context, host, changes),
  labelVm: (vm, changes, placement) => labelVm(context, vm, changes, placement),
  explain: (vm, options) => explain(context, vm, options),
  planRebalance: async (options = {}) => {
    const settings = rebalanceSettingsOf(options, context.optionName);
    const ledger = await context.backend.ledger();
    const [hosts, entries] = await Promise.all([ledger.listHosts(), ledger.listVms()]);
    const views = await hearHosts(context, hosts);
    return planner.rebalance({ ...settings, hosts, entries, views, nowMs: context.world.now() });
  },
  rebalance: (options) => rebalance(context, options),
  cancelRebalance: async () => {
    const { codedError } = await import('../temporal/runs.ts');
    await (await context.backend.temporal()).workflow.getHandle(rebalanceWorkflowId).cancel()
      .catch((error: unknown) => { throw codedError(error, rebalanceWorkflowId); });
  },
});
