/** The activities of the cloud worker: the adapters' methods, with heartbeats and cancellation. */
import { codedActivities, withHeartbeat } from '../../activities/coded-activity.ts';
import { runConformance } from '../../cloud-adapters/conformance.ts';
import { minimalPolicy, removeAll, sweep } from '../../cloud-adapters/index.ts';
import type { CloudActivities, InCloud } from '../../contracts/cloud/activities.ts';
import type { CloudAdapter } from '../../contracts/cloud/adapter.ts';
import type { CloudPrices } from '../../contracts/cloud/cost.ts';
import { isCloudError } from '../../contracts/cloud/errors.ts';
import { stagingBranch } from '../../contracts/cloud/ownership.ts';
import { verification } from '../../contracts/cloud/verification.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import { pollUntil } from '../../lib/poll.ts';
import { findForWorkflow } from '../../lib/repository/find-point.ts';
import type { Repository } from '../../lib/repository/repository.ts';
import { idIn, type KnownVm } from '../../lib/repository/vm-history.ts';
import type { Accounts } from './accounts.ts';
import { claimInstance, confirmClaim } from './claims.ts';
import { downloadDisks } from './download.ts';
import { discardCopy, findHelperObstacle, inspectCopy, prepareCopy } from './guest-copy.ts';
import { checkAccount, checkSource, describeInstance, surveyCloud } from './survey.ts';
import { runTransfer } from './transfer.ts';
import { discardUpload, uploadDisks } from './upload.ts';

interface Dependencies {
  readonly accounts: Accounts;
  readonly openRepository: (name: string) => Promise<Repository>;
  readonly readVm: (vm: VmName) => Promise<KnownVm>;
}
type Input<Name extends keyof CloudActivities> = Parameters<CloudActivities[Name]>[0];

/** Azure allows a VM 12 reads a minute, after a burst of 36. */
const consolePollMs = { first: 1_000, later: 5_000, burstCount: 20 } as const;
const consoleTailLength = 400;

async function awaitConsole(
  adapter: CloudAdapter, { instance, text, timeoutMs }: Input<'awaitConsole'>, signal: AbortSignal,
): ReturnType<CloudActivities['awaitConsole']> {
  const untilMs = performance.now() + timeoutMs;
  let output = '';
  const poll = (intervalMs: number, forMs: number) => pollUntil(async () => {
    output = await adapter.console(instance).catch((error: unknown) => {
      if (isCloudError(error, 'not-yet', 'throttled', 'unknown-outcome')) return output;
      throw error;
    });
    return output.includes(text);
  }, { intervalMs, timeoutMs: Math.min(forMs, untilMs - performance.now()), signal });
  const { first, later, burstCount } = consolePollMs;
  const passed = (await poll(first, first * burstCount) ?? await poll(later, Infinity)) === true;
  return { passed, seen: passed ? '' : output === '' ? 'it is empty'
    : `it ends with ${JSON.stringify(output.slice(-consoleTailLength))}` };
}

async function findNewest(
  { openRepository, readVm }: Dependencies, input: Input<'findNewest'>, signal: AbortSignal,
): ReturnType<CloudActivities['findNewest']> {
  const { repository, vm } = input;
  const entry = await readVm(vm);
  const point = await findForWorkflow((await openRepository(repository)).withSignal(signal),
    { ...input, entry, id: idIn(repository, entry), point: 'latest' });
  if (!point.earlierVm) return point;
  // A recovery would refuse it, so neither a drill nor a standby may vouch for it.
  throw new CodedError('repository/no-point', `those in ${repository} are of another ${vm}`);
}

export function createCloudActivities(dependencies: Dependencies): CloudActivities {
  const { accounts, openRepository } = dependencies;
  const step = <In extends InCloud, Result>(
    run: (adapter: CloudAdapter, input: In, signal: AbortSignal) => Promise<Result>,
  ) => (input: In): Promise<Result> => withHeartbeat(
    async (signal) => run(await accounts.adapter(input.cloud, signal), input, signal));
  const priced = <In extends InCloud, Result>(
    run: (adapter: CloudAdapter, input: In, prices: CloudPrices | null) => Promise<Result>,
  ) => step((adapter, input: In) => run(adapter, input, accounts.prices(input.cloud)));
  const ends = async ({ cloud }: InCloud, repository: string, signal: AbortSignal) => ({
    adapter: await accounts.adapter(cloud, signal),
    repository: (await openRepository(repository)).withSignal(signal),
  });
  return codedActivities<CloudActivities>({
    surveyCloud: priced(surveyCloud),
    checkAccount: priced(checkAccount),
    checkSource: priced(checkSource),
    describePolicy: async ({ cloud }) => minimalPolicy(accounts.config(cloud)),
    findNewest: (input) => withHeartbeat((signal) => findNewest(dependencies, input, signal)),
    uploadDisks: (input) => runTransfer(input, async (transfer) =>
      uploadDisks(await ends(input, input.point.repository, transfer.signal), input, transfer)),
    discardUpload: step(discardUpload),
    downloadDisks: (input) => runTransfer(input, async (transfer) =>
      downloadDisks(await ends(input, input.repository, transfer.signal), input, transfer)),
    releasePoints: ({ repository: name, run, vm }) => withHeartbeat(async (signal) => {
      const repository = (await openRepository(name)).withSignal(signal);
      await repository.unpin({ vm, holder: run });
      await discardCopy(repository, vm, run);
      if (vm === stagingBranch(run).vm) await repository.deleteBranch(stagingBranch(run));
    }),
    findHelperObstacle,
    inspectCopy: (input) => withHeartbeat(async (signal) =>
      inspectCopy(await openRepository(input.point.repository), input, signal)),
    prepareCopy: (input) => withHeartbeat(async (signal) =>
      prepareCopy(await openRepository(input.point.repository), input, signal)),
    captureDisks: step((adapter, { instance, key }) => adapter.capture(instance, key)),
    isolateNetwork: step((adapter, { key }) => adapter.isolate(key)),
    prepareInstance: step((adapter, { cloud: _, ...request }) => adapter.prepare(request)),
    launchInstance: step((adapter, { prepared }) => adapter.launch(prepared)),
    revokeInstance: step((adapter, { prepared }) => adapter.revoke(prepared)),
    connectInstance: step((adapter, { prepared }) => adapter.connect(prepared)),
    awaitConsole: step(awaitConsole),
    describeInstance: step(describeInstance),
    stopInstance: step((adapter, { instance }) => adapter.stop(instance, false)),
    startInstance: step((adapter, { instance }) => adapter.start(instance)),
    readHolder: step((adapter, { instance }) => adapter.holder(instance)),
    claimInstance: step(claimInstance),
    confirmClaim: step(confirmClaim),
    unclaimInstance: step((adapter, { instance, cluster }) => adapter.unclaim(instance, cluster)),
    listResources: step((adapter, { run }) => adapter.owned(run)),
    listUnproven: step((adapter, { run }) => adapter.unproven(run)),
    removeResources: step((adapter, { resources }) => removeAll(adapter, resources)),
    sweepRun: step(async (adapter, { run, keepVms = false }) => {
      await sweep(adapter, run, { keepVms });
    }),
    verifyAdapter: step((adapter, { run, instanceType }, signal) => runConformance(
      adapter.withSignal(AbortSignal.any([signal, AbortSignal.timeout(verification.stepsMsMax)])),
      { run, instanceType })),
  });
}
