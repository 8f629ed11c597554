/** Maintenance of one host: drain, hook, probe, and the return of its VMs. */
import { CancellationScope, setCurrentDetails, sleep, workflowInfo } from '@temporalio/workflow';
import { evacuateHostType, type EvacuationOutcome } from '../../contracts/evacuation.ts';
import { evacuationId, type HostName, type VmName } from '../../contracts/identity.ts';
import type { RollOutInput } from '../../contracts/rollout/input.ts';
import type { GateCheck, MaintenanceResult, ProbeInput } from '../../contracts/rollout/rollout.ts';
import { evacuationRunEnd } from '../../contracts/run-end.ts';
import { formatMillis } from '../../contracts/units.ts';
import { codedFailure, failureOf } from '../failure-of.ts';
import { runChild } from '../relay.ts';
import { keywords } from '../search-attributes.ts';
import { decidingSteps } from '../step-options.ts';
import { checkHost, requirePass, runProbe } from './gate.ts';
import { majorityObstacle, missingBaseline } from './judgement.ts';
import { migrate, succeeded } from './probe-host.ts';
import { onHost, promptMs, rolloutSteps } from './steps.ts';

/** The ledger member on the previous host may still be catching up. */
const [majorityPollMs, majorityPollCount] = [5_000, 24];

/** Fails with rollout/refused unless the host has the hook and the ledger can spare the host. */
export async function requireSparable(host: HostName, hook: string, pollCount = 1): Promise<void> {
  for (let poll = 1; ; poll += 1) {
    const group = await rolloutSteps.readLedgerGroup();
    const addresses = group?.members.map(({ address }) => address) ?? null;
    const goingDown = await onHost(host, promptMs).checkHook({ hook, addresses });
    const obstacle = majorityObstacle(group, goingDown);
    if (obstacle === null) return;
    if (poll >= pollCount) {
      throw codedFailure('rollout/refused', `${host} may not reboot: ${obstacle}`);
    }
    await sleep(majorityPollMs);
  }
}

const drain = (host: HostName): Promise<unknown> =>
  succeeded(runChild<EvacuationOutcome>(evacuateHostType, {
    workflowId: evacuationId(host), args: [{ host }], staticSummary: `evacuate ${host}`,
    typedSearchAttributes: keywords({ source: host, outcome: 'running' }),
  }), evacuationRunEnd);

async function runHook(host: HostName, { change, timeout }: RollOutInput): Promise<void> {
  const request = workflowInfo().originalExecutionRunId;
  try {
    // The hook has the timeout, and so has the reboot after it.
    await onHost(host, 2 * timeout).runHook({ hook: change.value, request, timeoutMs: timeout });
  } catch (error) {
    if (!['host/unreachable', 'rollout/pending'].includes(failureOf(error).code)) throw error;
    throw codedFailure('rollout/host',
      `${host} has not returned from ${change.value} within ${formatMillis(2 * timeout)}`);
  }
}

/** Tries each VM twice. Returns a warning for each that stays away. */
async function bringBack(host: HostName, vms: readonly VmName[]): Promise<string[]> {
  const warnings: string[] = [];
  for (const vm of vms.toReversed()) {
    const failure = await migrate(vm, host).catch(() => migrate(vm, host))
      .then(() => null, failureOf);
    if (failure === null || failure.code === 'vm/unknown') continue;
    warnings.push(`${vm} did not return to ${host}: ${failure.code}: ${failure.detail}`);
  }
  return warnings;
}

/**
 * Workflow `maintainHost`, a child of rollouts. After a failure before the hook, the host gets its
 * VMs back. After a later one it is not trusted with them, and stays cordoned.
 */
export async function maintainHost(
  { input, probe }: { readonly input: RollOutInput; readonly probe: ProbeInput },
): Promise<MaintenanceResult> {
  const { host } = probe;
  let checks: GateCheck[] = [];
  let vms: VmName[] = [];
  let [hasCordoned, hasRunHook] = [false, false];
  const maintain = async (): Promise<void> => {
    const before = await runProbe(probe);
    requirePass(checks = [missingBaseline(probe, before) ?? []].flat());
    setCurrentDetails(`\`${host}\`: draining`);
    hasCordoned = true;
    await CancellationScope.nonCancellable(() => decidingSteps.cordonHost({ host }));
    vms = (await decidingSteps.surveyHost({ host })).vms.map(({ vm }) => vm);
    await drain(host);
    await requireSparable(host, input.change.value, majorityPollCount);
    setCurrentDetails(`\`${host}\`: running the hook \`${input.change.value}\``);
    hasRunHook = true;
    await runHook(host, input);
    setCurrentDetails(`\`${host}\`: probing`);
    await CancellationScope.nonCancellable(async () => {
      // The ledger lets no VM onto a cordoned host, not even the probe.
      await rolloutSteps.uncordonHost({ host });
      requirePass(checks = await checkHost(input, { probe, before }));
    });
  };
  const failure = await maintain().then(() => null, failureOf);
  const warnings = await CancellationScope.nonCancellable(async () => {
    if (failure !== null && hasRunHook) {
      await decidingSteps.cordonHost({ host });
      return [`${host} stays cordoned${vms.length === 0 ? '' : `; it had ${vms.join(', ')}`}`];
    }
    if (failure !== null && hasCordoned) await rolloutSteps.uncordonHost({ host });
    setCurrentDetails(`\`${host}\`: bringing its VMs back`);
    return bringBack(host, vms);
  });
  return { hasRunHook, checks, warnings, failure };
}
