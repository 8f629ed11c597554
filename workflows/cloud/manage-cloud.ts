/** The operator's cloud commands. They are workflows because only the cloud worker signs in. */
import {
  CancellationScope, executeChild, setWorkflowOptions, workflowInfo,
} from '@temporalio/workflow';
import { cloudRunWorkflowId } from '../../contracts/cloud/activities.ts';
import type { CloudActivities } from '../../contracts/cloud/activities.ts';
import { cloudProviders } from '../../contracts/cloud/config.ts';
import { costRefusal, estimateCost } from '../../contracts/cloud/cost.ts';
import { guestProblems } from '../../contracts/cloud/guest.ts';
import { cloudOperation } from '../../contracts/cloud/operations.ts';
import type {
  CloudOperation, CloudOutcome, CloudResults, OperationOf,
} from '../../contracts/cloud/operations.ts';
import { verification, type Conformance } from '../../contracts/cloud/verification.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { endByFailure } from '../../contracts/run-end.ts';
import { failureOf, ReportedFailure } from '../failure-of.ts';
import { runPublic } from '../public-workflow.ts';
import { controlSteps } from '../step-options.ts';
import { adopt, release } from './adopt.ts';
import { abandon } from './end-move.ts';
import { findingFailure, firmwareOf, planCloudMove } from './plan-move.ts';
import { planStandby } from './plan-standby.ts';
import { recordRun, removeRun } from './runs.ts';
import {
  cloudLedger, firstCloudSteps, newRun, singleCloudSteps, sourceHostSteps,
} from './steps.ts';
import { sweep } from './sweep.ts';

function verifyCostOf({ prices, hourlyUsd }: Awaited<ReturnType<CloudActivities['surveyCloud']>>) {
  const { hours, storedBytes, egressBytes } = verification;
  return estimateCost({
    hours, running: { prices, hourlyUsd: [hourlyUsd], diskBytes: storedBytes },
    leaving: { prices, bytes: egressBytes },
  });
}

async function check({ cloud }: OperationOf<'check'>): Promise<CloudResults['check']> {
  const policy = await firstCloudSteps.describePolicy({ cloud });
  const { findings } = await firstCloudSteps.surveyCloud({ cloud, vm: null });
  if (findings.length > 0) return { policy, findings };
  // Quotas are tested for a VM, so this takes the smallest.
  const forVm = await firstCloudSteps.surveyCloud({ cloud, vm: verification.vm });
  return { policy, findings: forVm.findings, verifyCost: verifyCostOf(forVm) };
}

async function verify({ cloud, maxCost }: OperationOf<'verify'>): Promise<CloudResults['verify']> {
  const survey = await firstCloudSteps.surveyCloud({ cloud, vm: verification.vm });
  const { instanceType, findings } = survey;
  if (findings[0] !== undefined) throw new ReportedFailure(findingFailure(findings[0]));
  const cost = verifyCostOf(survey);
  const refusal = costRefusal(cost, maxCost);
  if (refusal !== null) throw new ReportedFailure(refusal);
  const run = newRun('verify');
  const conformance = await executeChild(verifyCloud, {
    workflowId: cloudRunWorkflowId(run), args: [{ cloud, run, instanceType: instanceType! }],
    workflowTaskTimeout: workflowInfo().taskTimeoutMs, parentClosePolicy: 'REQUEST_CANCEL',
  });
  return { ...conformance, instanceType: instanceType!, cost };
}

/** Runs the conformance suite for at most the time that was priced, and always cleans up. */
export async function verifyCloud(
  input: Parameters<CloudActivities['verifyAdapter']>[0],
): Promise<Conformance> {
  const run = { cloud: input.cloud, run: input.run };
  await recordRun(run);
  try {
    return await CancellationScope.withTimeout(
      verification.hours * 3_600_000, () => singleCloudSteps.verifyAdapter(input));
  } finally {
    await CancellationScope.nonCancellable(() => removeRun(run));
  }
}

async function prepare({ vm }: OperationOf<'prepare'>): Promise<CloudResults['prepare']> {
  const { host } = await controlSteps.locate({ vm });
  const firmware = firmwareOf((await cloudLedger.readCloudVm({ vm })).entry.spec);
  await sourceHostSteps(host).prepareGuest({ vm }).catch((error: unknown) => {
    const failure = failureOf(error);
    throw failure.code !== 'vm/agent' ? error : new ReportedFailure({ ...failure, remedy:
      'Run guest.sh in the guest yourself, or have a copy prepared: see docs/guides/guests.md.' });
  });
  const guest = await sourceHostSteps(host).inspectGuest({ vm });
  return { problems: Object.fromEntries(
    cloudProviders.map((provider) => [provider, guestProblems(guest, provider, firmware)])) };
}

const handlers: {
  readonly [Op in CloudOperation['op']]: (input: OperationOf<Op>) => Promise<CloudResults[Op]>
} = {
  check, sweep, verify, adopt, release, abandon, prepare, 'plan-standby': planStandby,
  plan: async ({ vm, to, options }) =>
    planCloudMove(await cloudLedger.readCloudVm({ vm }), to, options),
};

/** Workflow `manageCloud`; see contracts/cloud/operations.ts. */
export function manageCloud(raw: unknown): Promise<CloudOutcome> {
  return runPublic<CloudOperation, CloudOutcome>(raw, {
    parse: (value) => checkInput({ schema: cloudOperation, value, source: 'input of manageCloud' }),
    run: (input) => handlers[input.op](input as never).then((result) => ({ result, failure: null }),
      (error: unknown) => ({ result: null, failure: failureOf(error) })),
    endOf: ({ failure }) => endByFailure(failure),
  });
}
setWorkflowOptions({ versioningBehavior: 'PINNED' }, manageCloud);
