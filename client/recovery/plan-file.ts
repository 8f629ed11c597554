/** Reads a recovery plan. */
import { checkInput } from '../../contracts/input/problems.ts';
import { recoveryPlan } from '../../contracts/recovery/plan.ts';
import type { RecoveryPlan } from '../../contracts/recovery/plan.ts';
import { readConfigFile } from '../../lib/input-file.ts';

/** The path of a YAML or JSON file, or its content. */
export type PlanSource = string | object;

export const readRecoveryPlan = (plan: PlanSource): RecoveryPlan => (typeof plan === 'string'
  ? readConfigFile({ path: plan, schema: recoveryPlan })
  : checkInput({ schema: recoveryPlan, value: plan, source: 'the plan' }));
