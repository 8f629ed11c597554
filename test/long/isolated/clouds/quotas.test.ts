/** The types of a plan's VMs under a quota for each family. The workflow runs as in the error campaign. */
import { MockActivityEnvironment } from '@temporalio/testing';
import { expect, it, onTestFinished, vi } from 'vitest';
import { recoveryPlan } from '../../../../contracts/recovery/plan.ts';
import { drillInCloud } from '../../../../workflows/cloud/drill-in-cloud.ts';
import { clock } from '../../../support/cloud-campaign/clock.ts';
import { repository } from '../../../support/cloud-campaign/site.ts';
import { banner, Stage } from '../../../support/cloud-campaign/stage.ts';
import { useWorker } from '../../../support/cloud-campaign/workflow-runtime.ts';

vi.mock('node:timers/promises', async (original) =>
  ({ ...await original<object>(), ...await import('../../../support/cloud-campaign/clock.ts') }));
vi.mock('@temporalio/workflow', async (original) =>
  ({ ...await original<object>(), ...await import('../../../support/cloud-campaign/workflow-runtime.ts') }));
vi.mock('../../../../lab/cloud/disk-files.ts', async (original) =>
  (await import('../../../support/cloud-campaign/small-disks.ts')).smallDisks(await original()));
performance.now = clock.now;

/** Each family has room for one VM. */
async function drill(...vms: object[]) {
  const { cloud, name, activities } = await Stage.open('azure', new AbortController().signal);
  onTestFinished(() => cloud.stop());
  useWorker({ schedule: (step, input) => () => new MockActivityEnvironment().run(activities[step]!, input) });
  cloud.faults.azure.quotas = Object.fromEntries(cloud.faults.azure.sizes.map(({ family }) => [family, 2]));
  const plan = recoveryPlan.parse({ name: 'shop', repository, clouds: [name], vms: vms.map((vm, index) =>
    ({ name: `vm${index}`, order: index + 1, guest: 'trust', checks: [{ console: banner }], ...vm })) });
  return drillInCloud({ plan, tag: 'quotas', site: name });
}

it('leaves a family to the VM that names its type, and gives the other its next choice', async () => {
  expect(await drill({}, { instanceTypes: { azure: 'Standard_D2s_v3' } })).toMatchObject(
    { failure: null, passed: true, notes: { 'Instance types': expect.stringMatching(/^(?!Standard_D2s_v3)\w+, Standard_D2s_v3$/) } });
});

it('refuses a plan for which all choices together have no room', async () => {
  expect((await drill({}, {}, {}, {}, {})).failure)
    .toMatchObject({ code: 'cloud/quota', detail: expect.stringContaining('for 5 VMs together') });
});
