/** The scheduled repair of names. The workflow runs as in the cloud error campaign. */
import { expect, it, vi } from 'vitest';
import { repairNames } from '../../../../workflows/dns/repair-names.ts';
import { useWorker } from '../../../support/cloud-campaign/workflow-runtime.ts';

const passes = vi.hoisted(() => ({ count: 0 }));
vi.mock('@temporalio/workflow', async (original) => {
  const runtime = await import('../../../support/cloud-campaign/workflow-runtime.ts');
  return { ...await original<object>(), ...runtime, workflowInfo: () => ({
    ...runtime.workflowInfo(), typedSearchAttributes: { get: () => 'a schedule' },
    continueAsNewSuggested: passes.count === 5,
  }) };
});

it('goes on after a failed pass, in one run, until its history is long', async () => {
  useWorker({ schedule: () => async () => {
    passes.count += 1;
    if (passes.count === 1) throw new Error('the ledger is away');
    return { problems: [], inClouds: [] };
  } });
  expect([await repairNames(), passes.count]).toMatchObject([{ failure: null }, 5]);
});
