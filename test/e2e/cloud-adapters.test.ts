/** Each adapter passes the conformance suite on its test cloud, through the provider's real SDK. */
import { expect, it } from 'vitest';
import { runConformance } from '../../cloud-adapters/conformance.ts';
import { minimalPolicy } from '../../cloud-adapters/index.ts';
import { cloudProviders } from '../../contracts/cloud/config.ts';
import { cloudStage } from '../support/cloud-stage.ts';

const launch = /^(RunInstances|virtualMachines\.createOrUpdate|instances\.insert)$/;

it.each(cloudProviders)('%s conforms with lag and short pages, within its minimal policy', async (provider) => {
  let refusedLaunches = 0;
  const { cloud, adapter, instanceType } = await cloudStage(provider, {
    onAnswer({ operation, request, answer: { status = 200 } }) {
      if (launch.test(operation) && status >= 400 && !request.body.includes('DryRun')) refusedLaunches += 1;
    },
  });
  Object.assign(cloud.faults, { lagMs: 30, pageSize: 2 });
  const { steps, probes } = await runConformance(adapter, { run: 'suite', instanceType });
  expect(steps.filter(({ passed }) => !passed)).toEqual([]);
  expect(steps).toHaveLength(15);
  expect(probes?.filter(({ verdict }) => verdict !== 'confirmed')).toEqual([]);
  // A revocation is confirmed by the provider's refusal, not by the adapter's own.
  expect(refusedLaunches).toBeGreaterThan(0);
  expect([cloud.leftovers(), cloud.runningVms()]).toEqual([[], []]);
  const policy = JSON.stringify(minimalPolicy(cloud.config));
  expect([...cloud.permissionsUsed].filter((name) => !policy.includes(`"${name}"`))).toEqual([]);
});
