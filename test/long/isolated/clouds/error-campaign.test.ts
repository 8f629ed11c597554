/**
 * Gives every wrong answer at every call of the cloud workflows; see docs/testing/clouds.md.
 * NOVACRON_CAMPAIGN is a regular expression that narrows it by `PROVIDER/SCENARIO/ANSWER`.
 */
import { setFlagsFromString } from 'node:v8';
import { afterAll, describe, expect, it, vi } from 'vitest';
import { cloudProviders } from '../../../../contracts/cloud/config.ts';
import type { CloudProvider } from '../../../../contracts/cloud/config.ts';
import { realErrors as aws } from '../../../../lab/cloud/aws/real-errors.ts';
import { realErrors as azure } from '../../../../lab/cloud/azure/real-errors.ts';
import { realErrors as gcp } from '../../../../lab/cloud/gcp/real-errors.ts';
import { answersWith } from '../../../support/cloud-campaign/answers.ts';
import type { Answer } from '../../../support/cloud-campaign/answers.ts';
import { clock } from '../../../support/cloud-campaign/clock.ts';
import { cacheGcpModels } from '../../../support/cloud-campaign/gcp-models.ts';
import { scenarios } from '../../../support/cloud-campaign/scenarios.ts';
import type { Scenario } from '../../../support/cloud-campaign/scenarios.ts';
import { Trial } from '../../../support/cloud-campaign/trial.ts';

vi.mock('node:timers/promises', async (original) =>
  ({ ...await original<object>(), ...await import('../../../support/cloud-campaign/clock.ts') }));
vi.mock('@temporalio/workflow', async (original) =>
  ({ ...await original<object>(), ...await import('../../../support/cloud-campaign/workflow-runtime.ts') }));
vi.mock('../../../../lab/cloud/disk-files.ts', async (original) =>
  (await import('../../../support/cloud-campaign/small-disks.ts')).smallDisks(await original()));
performance.now = clock.now;
cacheGcpModels();
// Otherwise every few blocks of a disk cause a full collection of the SDKs' large heap.
setFlagsFromString('--external-memory-accounted-in-global-limit');
setFlagsFromString('--heap-growing-percent=300');

const wanted = new RegExp(process.env['NOVACRON_CAMPAIGN'] ?? '');
const scenarioMsMax = 3_600_000;

async function campaign(provider: CloudProvider, scenario: Scenario, answers: readonly Answer[]) {
  const calm = await new Trial(scenario, null).run(provider);
  expect([...calm.breaches.keys()]).toEqual([]);
  const result = { calls: calm.calls.size, tried: 0, runs: 1, unreached: [] as string[], breaches: 0 };
  const failedStates = new Set<string>();
  for (const answer of answers) {
    const untried = new Set([...calm.calls.values()].filter(({ operation, isRead }) =>
      answer.fits(operation) && !(isRead && answer.when === 'after')).map(({ id }) => id));
    for (let before = Infinity; untried.size > 0 && untried.size < before; result.runs += 1) {
      before = untried.size;
      const { breaches } = await new Trial(scenario, { answer, untried, failedStates }).run(provider);
      result.tried += before - untried.size;
      for (const [rule, call] of breaches) {
        console.log(`${answer.name}, ${answer.when} the effect, last at [${call}]: ${rule}`);
      }
      result.breaches += breaches.size;
    }
    result.unreached.push(...untried);
  }
  return result;
}

for (const provider of cloudProviders) {
  const cases = Object.entries(scenarios).map(([name, scenario]) => ({
    name, scenario, answers: answersWith({ aws, azure, gcp }[provider])
      .filter((answer) => wanted.test(`${provider}/${name}/${answer.name}`)),
  })).filter(({ answers }) => answers.length > 0);
  if (cases.length === 0) continue;
  describe(provider, () => {
    const total = { calls: 0, tried: 0, runs: 0, unreached: 0, breaches: 0 };
    afterAll(() => {
      const answers = new Set(cases.flatMap((one) => one.answers.map(({ name }) => name)));
      console.log(`${provider}: ${total.calls} calls × ${answers.size} answers: ${total.tried} faults in ${
        total.runs} runs, ${total.unreached} not reached, ${total.breaches} breaches`);
    });
    it.each(cases)('$name', async ({ name, scenario, answers }) => {
      const { unreached, ...counts } = await campaign(provider, scenario, answers);
      for (const key of ['calls', 'tried', 'runs', 'breaches'] as const) total[key] += counts[key];
      total.unreached += unreached.length;
      console.log(`${provider}, ${name}: ${JSON.stringify({ ...counts, unreached: unreached.length })}`);
      if (unreached.length > 0) console.log(`not always reached: ${[...new Set(unreached)].join('; ')}`);
      expect(counts.breaches).toBe(0);
      // Requests that run at once arrive in any order, so a few calls do not recur.
      expect(unreached.length).toBeLessThanOrEqual(counts.tried / 10);
    }, scenarioMsMax);
  });
}
