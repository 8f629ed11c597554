/** Reads a recovery plan. */
import { z } from 'zod';
import { checkInput } from '../../contracts/input/problems.ts';
import { recoveryPlan } from '../../contracts/recovery/plan.ts';
import type { RecoveryPlan } from '../../contracts/recovery/plan.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import type { ClientContext } from '../context.ts';
import { planRules, valueWarnings } from '../input/value-warnings.ts';

/** The path of a YAML or JSON file, or its content. */
export type PlanSource = string | object;

/** As large as a request to the API. */
const limits = { bytesMax: 1024 * 1024 };

export function readRecoveryPlan(plan: PlanSource, warn?: ClientContext['warn']): RecoveryPlan {
  const schema = z.preprocess((written) => {
    warn?.(valueWarnings(written, planRules));
    return written;
  }, recoveryPlan);
  return typeof plan === 'string' ? readConfigFile({ path: plan, schema, limits })
    : checkInput({ schema: recoveryPlan, value: plan, source: 'the plan' });
}
