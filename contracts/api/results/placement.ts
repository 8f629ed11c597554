/** Results of labelling, placing and rebalancing. */
import { z } from 'zod';
import { optional } from '../requests.ts';
import { amount, failure, listOf, named, text, textByName, texts, vmResults } from './fields.ts';

export const hostLabels = named('HostLabels', { labels: textByName });

export const vmRules = named('VmRules', {
  labels: textByName, violation: text.nullable(),
  placement: z.object(optional({
    policy: text, rules: texts,
    burst: z.object({ clouds: texts, ...optional({ via: text, maxCost: amount, guest: text }) }),
  })),
});

export const placementAdvice = named('PlacementAdvice', {
  vm: text, policy: text, current: text.nullable(), choice: text.nullable(), warnings: texts,
  failure: failure.nullable(),
  candidates: listOf('Candidate', {
    kind: text.describe('`host`, `site` or `cloud`'), name: text, score: amount.nullable(),
    excludedBy: text.nullable(), notes: texts,
  }),
});

const moves =
  listOf('RebalanceMove', { vm: text, source: text, target: text, reason: text.optional() });

export const rebalancePlan = named('RebalancePlan', {
  moves, returns: moves, imbalanceBefore: amount, imbalanceAfter: amount, coolingDown: texts,
  violations: listOf('RuleViolation', { vm: text, rule: text }),
});

export const rebalanceOutcome = named('RebalanceOutcome', {
  ...rebalancePlan.shape, kind: text.describe('`completed`, `cancelled` or `failed`'),
  results: vmResults, failure: failure.nullable(),
});
