/** The usage of a VM or host over time. */
import { measures, type Measure } from '../../monitoring/usage.ts';
import { amount, count, listOf, named, texts } from './fields.ts';

const measured = amount.optional();

export const usageSeries = named('UsageSeries', {
  stepMs: count,
  steps: listOf('UsageStep', {
    atMs: count.describe('The start of the step'),
    hosts: texts.describe('The hosts that measured in it; none in a gap'),
    ...Object.fromEntries(measures.map((name) => [name, measured])) as
      Record<Measure, typeof measured>,
  }),
  notes: texts.describe('Why a part may be missing'),
});
