/** The control worker's part of `maintainRepository`. */
import { codedActivities, withHeartbeat } from '../../activities/coded-activity.ts';
import { failureReport, readFailure } from '../../contracts/failures.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import { addMaintenance, noMaintenance } from '../../contracts/recovery/maintenance.ts';
import type {
  DueVms, MaintenanceActivities, MaintenanceOutcome, VmMaintenance,
} from '../../contracts/recovery/maintenance.ts';
import type { RepositoryEntry } from '../../contracts/recovery/repository.ts';
import { retentionFor, rulesInForce, type Policy } from '../../contracts/recovery/retention.ts';
import { eachVm } from '../../lib/repository/each-vm.ts';
import { recoveryPointOf } from '../../lib/repository/find-point.ts';
import { advancePolicy, readStoredVm } from '../../lib/repository/policy.ts';
import { findRepository, repositoryOf, type Cluster } from '../../lib/repository/registry.ts';
import type { Repository } from '../../lib/repository/repository.ts';
import { isDamage } from '../../lib/repository/try-point.ts';
import { RunningTasks } from './running-tasks.ts';

const batchVmCountMax = 200;
/** Each pass has a process, and takes one of the worker's 100 activity slots. */
const passCountMax = 32;
const passEveryMsMax = 3_600_000;
/** Without it, a VM would just miss the five-minute run at which it becomes due. */
const earlyMs = 150_000;
/** A batch reads the policy once, not for each VM. */
const policyAgeMsMax = 30_000;

/** What saves requests to one store. */
interface Cache {
  policy?: { readonly value: Policy; readonly atMs: number };
  tendedAtMs?: number;
  readonly maintainedAtMs: Map<string, number>;
}

interface Opened {
  readonly entry: RepositoryEntry;
  readonly repository: Repository;
  readonly cache: Cache;
}

async function policyOf({ entry, repository, cache }: Opened, ageMsMax: number): Promise<Policy> {
  const atMs = performance.now();
  if (cache.policy !== undefined && atMs - cache.policy.atMs < ageMsMax) return cache.policy.value;
  delete cache.policy;
  const value = await advancePolicy(repository, entry.retention, Date.now());
  cache.policy = { value, atMs };
  return value;
}

async function isDue(
  { repository, cache }: Opened, policy: Policy | null, vm: string,
): Promise<boolean> {
  if (policy === null) return true;
  const [first] = retentionFor(policy, { name: vm, labels: [] }).retention;
  const everyMs = Math.min(first?.keepMs ?? Infinity, passEveryMsMax);
  // A time in the future comes from a clock that jumped, and must not stop maintenance.
  const isOld = (atMs = 0): boolean => Math.abs(Date.now() - atMs) >= everyMs - earlyMs;
  if (!isOld(cache.maintainedAtMs.get(vm))) return false;
  // The VM's own pass reports a failure.
  const atMs = (await repository.maintenanceState(vm).catch(() => null))?.maintainedAtMs ?? 0;
  cache.maintainedAtMs.set(vm, atMs);
  return isOld(atMs);
}

/** A time this old saves no request, and its VM may be gone for good. */
function forgetOldPasses({ maintainedAtMs }: Cache): void {
  for (const [vm, atMs] of maintainedAtMs) {
    if (Math.abs(Date.now() - atMs) >= passEveryMsMax) maintainedAtMs.delete(vm);
  }
}

async function listDue(opened: Opened, after: string): Promise<DueVms> {
  if (after === '') forgetOldPasses(opened.cache);
  // Each VM's pass reports an unreadable policy, and still extends the locks.
  const policy = await policyOf(opened, 0).catch((error: unknown) => {
    if (isDamage(error)) return null;
    throw error;
  });
  const all = (await opened.repository.listVms()).filter((vm) => vm > after).sort();
  const vms: string[] = [];
  let vmCount = 0;
  const judge = async (vm: string) => ({ vm, isDue: await isDue(opened, policy, vm) });
  for await (const one of eachVm(all, judge)) {
    vmCount += 1;
    if (one.isDue) vms.push(one.vm);
    if (vms.length === batchVmCountMax) return { vms, vmCount, next: one.vm };
  }
  return { vms, vmCount, next: null };
}

async function applyRetention(opened: Opened, ledger: Ledger, vm: string): Promise<VmMaintenance> {
  const { repository, cache } = opened;
  const policy = await policyOf(opened, policyAgeMsMax);
  const stored = await readStoredVm(repository, ledger, vm, rulesInForce(policy));
  await stored.rememberLabels();
  const point = stored.newest && await recoveryPointOf(repository, stored.newest);
  const { isBusy, ...pass } = await repository.maintain({
    vm, ...retentionFor(policy, stored), sweep: false, verifyShare: policy.verifyShare,
    keep: point === null ? [] : [{ vm, branch: point.branch, sequence: point.sequence }],
  });
  if (isBusy) return { runningCount: 1 };
  cache.maintainedAtMs.set(vm, Date.now());
  // No host reports the damage of a stopped or deleted VM.
  const [damaged] = pass.verifiedBytes > 0 ? (await repository.usage(vm)).damaged : [];
  return damaged === undefined ? pass
    : { ...pass, failedCount: 1, failure: failureReport('repository/damaged', damaged) };
}

/** Once an hour, one pass also looks after the objects that belong to no VM. */
async function tendStore({ entry, repository, cache }: Opened, vm: string): Promise<void> {
  const { lockMs } = entry;
  const isFirst = performance.now() - (cache.tendedAtMs ?? -Infinity) >= passEveryMsMax;
  if (isFirst) cache.tendedAtMs = performance.now();
  if (lockMs !== undefined) {
    if (isFirst) await repository.extendLocks({ vm: null, lockMs });
    await repository.extendLocks({ vm, lockMs });
  }
  if (isFirst) await repository.sweepProbes();
}

/** A VM whose retention fails still needs its locks. */
const runPass = (opened: Opened, ledger: Ledger, vm: string): Promise<VmMaintenance> =>
  applyRetention(opened, ledger, vm).finally(() => tendStore(opened, vm));

async function runInTurn(open: () => Promise<Opened>, ledger: Ledger): Promise<MaintenanceOutcome> {
  const vms = await (await open()).repository.listVms();
  let outcome = { ...noMaintenance, vmCount: vms.length };
  for (const vm of vms) {
    const more = await runPass(await open(), ledger, vm).catch((error: unknown) => {
      const failure = readFailure(error);
      if (failure === null) throw error;
      return { failedCount: 1, failure };
    });
    outcome = addMaintenance(outcome, more);
  }
  return outcome;
}

export function maintenanceActivities({ ledger, payloadKeysPath }: Cluster): MaintenanceActivities {
  const caches = new Map<string, Cache>();
  const passes = new RunningTasks(passCountMax);
  const open = async (name: string, signal: AbortSignal): Promise<Opened> => {
    const entry = await findRepository(ledger, name);
    const repository = repositoryOf(entry, payloadKeysPath).withSignal(signal);
    const store = `${entry.endpoint} ${entry.url} ${entry.asOfMs}`;
    const cache: Cache = caches.get(store) ?? { maintainedAtMs: new Map() };
    caches.set(store, cache);
    return { entry, repository, cache };
  };
  return codedActivities<MaintenanceActivities>({
    listDueVms: ({ repository, after }) =>
      withHeartbeat(async (signal) => listDue(await open(repository, signal), after)),
    maintainVm: ({ repository, vm }) => passes.run(`${repository}/${vm}`, { runningCount: 1 }, () =>
      withHeartbeat(async (signal) => runPass(await open(repository, signal), ledger, vm))),
    maintainVms: ({ repository }) =>
      withHeartbeat((signal) => runInTurn(() => open(repository, signal), ledger)),
  });
}
