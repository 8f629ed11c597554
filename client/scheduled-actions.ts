/**
 * The workflows that a schedule can start. To add one, add a row here and its flags in
 * cli/commands/schedule.ts.
 */
import { isDeepStrictEqual } from 'node:util';
import { defaultEvacuationPolicy, evacuateHostType } from '../contracts/evacuation.ts';
import { isHostName } from '../contracts/identity.ts';
import { defaultPolicy, migrateVmType } from '../contracts/migration.ts';
import { anyHost } from '../contracts/placement/advice.ts';
import { rebalanceVmsType } from '../contracts/placement/rebalance.ts';
import { backupVmType } from '../contracts/replication/protection.ts';
import { maintainRepositoryType } from '../contracts/replication/maintenance.ts';
import { rollOutType } from '../contracts/rollout/rollout.ts';
import { runDrillType } from '../contracts/replication/drill.ts';
import { cloudOptionNames, cloudOptionsOf } from './cloud/clouds.ts';
import type { OptionName } from './context.ts';
import { evacuationPolicyOf } from './evacuations.ts';
import type { EvacuateOptions } from './evacuations.ts';
import { policyOf, policyOptionNames, readTarget } from './migration-options.ts';
import type { MigrateOptions } from './migration-options.ts';
import { readHostName, readVmName, refuseUnknownOptions } from './parse.ts';
import { rebalanceSettingsOf, type RebalanceOptions } from './placement/placement.ts';
import { rolloutInputOf, type RolloutOptions } from './rollout/options.ts';
import { readRecoveryPlan } from './restore/plan-file.ts';

/** The options of each action. Every firing is a new request, so there is no `request`. */
export interface ScheduledOptions {
  /** The subject is a repository. */
  readonly maintain: object;
  readonly migrate: Omit<MigrateOptions, 'request'>;
  readonly rollout: RolloutOptions;
  readonly evacuate: Omit<EvacuateOptions, 'request'>;
  /** It has no subject. */
  readonly rebalance: RebalanceOptions;
  readonly backup: object;
  /** The subject is the path of a recovery plan, unless `plan` is given. The schedule copies it. */
  readonly drill: { readonly plan?: object };
}
export type ScheduledAction = keyof ScheduledOptions;

type ShortInput = Readonly<Record<string, unknown>>;

interface Action<Options> {
  readonly workflowType: string;
  /** Returns the workflow's short input, and the names in it that must exist in the ledger. */
  readonly prepare: (subject: string, options: Options, optionName: OptionName) => {
    readonly input: ShortInput; readonly vms: readonly string[]; readonly hosts: readonly string[];
    readonly repositories?: readonly string[];
    /** Stands for the subject in the schedule's default name. */
    readonly label?: string;
  };
  /** One line about an input, which another tool may have written. */
  readonly summary: (input: ShortInput) => string;
}

/** `{ [key]: fields }` with the fields that differ from their defaults, or nothing. */
function changes(key: string, values: object, defaults: object): ShortInput {
  const changed = Object.entries(values).filter(([field, value]) =>
    !isDeepStrictEqual(value, (defaults as ShortInput)[field]));
  return changed.length === 0 ? {} : { [key]: Object.fromEntries(changed) };
}

export const scheduledActions: { readonly [A in ScheduledAction]: Action<ScheduledOptions[A]> } = {
  maintain: {
    workflowType: maintainRepositoryType,
    prepare: (repository, options) => {
      refuseUnknownOptions(options, []);
      return { input: { repository }, vms: [], hosts: [], repositories: [repository] };
    },
    summary: ({ repository }) => `maintain ${repository}`,
  },
  migrate: {
    workflowType: migrateVmType,
    prepare: (subject, options, optionName) => {
      refuseUnknownOptions(options, ['to', 'at', ...policyOptionNames, ...cloudOptionNames]);
      const cloud = cloudOptionsOf(options, optionName);
      const [vm, to] = [readVmName(subject), readTarget(options, optionName)];
      return {
        input: {
          vm, ...to, ...changes('policy', policyOf(options, optionName), defaultPolicy),
          ...(cloud && { cloud }),
        },
        vms: [vm], hosts: to.far === undefined && isHostName(to.target) ? [to.target] : [],
      };
    },
    summary: ({ vm, target = anyHost }) => `migrate ${vm} to ${target}`,
  },
  rebalance: {
    workflowType: rebalanceVmsType,
    prepare: (_, options, optionName) => ({
      input: {
        ...rebalanceSettingsOf(options, optionName),
        ...changes('move', policyOf(options, optionName), defaultPolicy),
      },
      label: 'vms', vms: [], hosts: [],
    }),
    summary: () => 'rebalance',
  },
  backup: {
    workflowType: backupVmType,
    prepare: (subject, options) => {
      refuseUnknownOptions(options, []);
      return { input: { vm: readVmName(subject) }, vms: [subject], hosts: [] };
    },
    summary: ({ vm }) => `back up ${vm}`,
  },
  rollout: {
    workflowType: rollOutType,
    prepare: (change, options, optionName) =>
      ({ ...rolloutInputOf(change, options, optionName), vms: [] }),
    summary: ({ change }) => `roll out ${change}`,
  },
  evacuate: {
    workflowType: evacuateHostType,
    prepare: (subject, options, optionName) => {
      const host = readHostName(subject);
      const { move, ...policy } = evacuationPolicyOf(options, optionName);
      const all = { ...policy, ...changes('move', move, defaultPolicy) };
      return {
        input: { host, ...changes('policy', all, defaultEvacuationPolicy) },
        vms: policy.first, hosts: [host, ...policy.targets ?? []],
      };
    },
    summary: ({ host, policy }) =>
      `${(policy as ShortInput | null)?.['cordon'] === true ? 'drain' : 'evacuate'} ${host}`,
  },
  drill: {
    workflowType: runDrillType,
    prepare: (subject, options) => {
      refuseUnknownOptions(options, ['plan']);
      const plan = readRecoveryPlan(options.plan ?? subject);
      // The VMs may belong to another site, whose ledger this one does not know.
      return { input: { plan }, label: plan.name, vms: [], hosts: plan.host ? [plan.host] : [] };
    },
    summary: ({ plan }) => `drill ${(plan as ShortInput | null)?.['name']}`,
  },
};

/** The action that starts this workflow type; undefined for any other workflow. */
export const actionOfWorkflow = (workflowType: string | undefined): ScheduledAction | undefined =>
  (Object.keys(scheduledActions) as ScheduledAction[])
    .find((action) => scheduledActions[action].workflowType === workflowType);
