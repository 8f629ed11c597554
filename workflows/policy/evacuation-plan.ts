/**
 * Decisions of an evacuation: VM rows from an inventory, the next wave of migrations, the effect of
 * a migration's outcome on its row, and bandwidth shares. Pure.
 */
import { consentHint } from '../../contracts/placement/connectivity.ts';
import type {
  EvacuationPolicy, EvacuationRow, HostInventory, InventoryVm,
} from '../../contracts/evacuation.ts';
import { failureReport } from '../../contracts/failures.ts';
import type { FailureCode, FailureReport } from '../../contracts/failures.ts';
import type { MigrationOutcome } from '../../contracts/migration.ts';
import type {
  PlannedMigration, PlacementHost, PlacementRefusal,
} from '../../contracts/placement.ts';
import { anyHost } from '../../contracts/placement/advice.ts';
import { hostWith } from '../../placement/fleet.ts';
import { placeVms } from '../../placement/place.ts';
import { patches } from '../patches.ts';

/** Temporal's `patched`. It is asked only where the answer matters, since it marks the history. */
type Patched = (patch: string) => boolean;

/** Attempts after a transient failure; retries wait 5 s, 10 s, 20 s and 40 s. */
const triesMax = 5;
const firstRetryMs = 5_000;
/** Migrations planned per inventory, as a multiple of the concurrency: capacity data ages. */
const waveFactor = 4;

/** Failures of the VM or the request, which neither another host nor a retry would fix. */
const ofTheVm: readonly FailureCode[] = [
  'vm/stopped-itself', 'preflight/layout', 'preflight/local-disk', 'preflight/address-taken',
  'migration/not-converging', 'migration/deadline', 'migration/digest', 'input/invalid',
];
/** Failures caused by another request; the next inventory shows the result. */
const ofOthers: readonly FailureCode[] = ['migration/open', 'migration/same-host'];
/** Skips that the next survey may lift. */
const reconsidered: readonly FailureCode[] = ['evacuation/no-target', 'vm/not-running'];

const isOfTheTarget = (code: FailureCode): boolean =>
  code.startsWith('preflight/') || code === 'host/cordoned' || code === 'host/unknown'
  || code === 'host/program-missing' || code === 'host/outdated';

const fresh = ({ vm, memoryBytes, diskBytes }: InventoryVm): EvacuationRow => ({
  vm, memoryBytes, diskBytes, state: 'waiting', target: null, migration: null, attempts: 0,
  failedCount: 0, startedAtMs: null, endedAtMs: null, retryAtMs: null, failure: null, refusals: [],
});

function seen(row: EvacuationRow, vm: InventoryVm, patched: Patched): EvacuationRow {
  if (row.state === 'moving') return row;
  if (vm.migration !== null) return { ...row, state: 'busy' };
  // Inventories from earlier control workers do not mark stopped VMs.
  if (vm.desired === 'stopped' && vm.offline !== true) {
    const failure = failureReport('vm/not-running', `${vm.vm} is stopped; its disks are here`);
    return { ...row, state: 'skipped', failure };
  }
  // It came back: it is as new, but for the ids that its tries have used and what they cost.
  if (row.state === 'moved' || row.state === 'left') {
    const { attempts, warnings } = row;
    return { ...fresh(vm), attempts, ...(warnings && { warnings }) };
  }
  if (row.state !== 'skipped' || row.failure === null) return { ...row, state: 'waiting' };
  const { code } = row.failure;
  // A VM that was stopped after its last attempt gets one more, offline.
  const tries = vm.offline === true ? triesMax + 1 : triesMax;
  const isLifted = reconsidered.includes(code)
    ? row.failedCount < tries || !patched(patches.countsCrashes)
    : vm.offline === true && code === 'vm/stopped-itself';
  return isLifted ? { ...row, state: 'waiting' } : row;
}

/** Rows after an inventory: new VMs are added, and those that others removed become `left`. */
export function rowsAfterInventory(
  rows: readonly EvacuationRow[], survey: HostInventory, patched: Patched,
): EvacuationRow[] {
  const there = new Map(survey.vms.map((vm) => [vm.vm, vm]));
  const known = rows.map((row): EvacuationRow => {
    const vm = there.get(row.vm);
    if (vm !== undefined) return seen(row, vm, patched);
    // A VM that is paused on its target after damage has left, but stays in the report.
    const isTold = row.state === 'skipped' && row.failure?.code === 'migration/damaged';
    return row.state === 'moving' || row.state === 'moved' || isTold ? row
      : { ...row, state: 'left' };
  });
  const added = survey.vms.filter(({ vm }) => !rows.some((row) => row.vm === vm))
    .map((vm) => seen(fresh(vm), vm, patched));
  return [...known, ...added];
}

/** Rows in start order: `first`, then by the policy's order, then by name. */
export function inOrder(
  rows: readonly EvacuationRow[], { order, first }: Pick<EvacuationPolicy, 'order' | 'first'>,
): EvacuationRow[] {
  const rank = ({ vm }: EvacuationRow): number =>
    first.includes(vm) ? first.indexOf(vm) : first.length;
  const size = ({ memoryBytes, diskBytes }: EvacuationRow): number => memoryBytes + diskBytes;
  const sign = order === 'name' ? 0 : order === 'large-first' ? -1 : 1;
  return rows.toSorted((a, b) =>
    rank(a) - rank(b) || sign * (size(a) - size(b)) || (a.vm < b.vm ? -1 : 1));
}

/** Host capacity minus this evacuation's migrations that the ledger does not show yet. */
function hostsLessMoving(rows: readonly EvacuationRow[], survey: HostInventory): PlacementHost[] {
  const unseen = rows.filter(({ vm, state }) =>
    state === 'moving' && survey.vms.some((one) => one.vm === vm && one.migration === null));
  return survey.hosts.map((host) => unseen
    .filter(({ target }) => target === host.host)
    .reduce((left, row) => {
      const vm = survey.vms.find((one) => one.vm === row.vm);
      return vm === undefined ? left : hostWith(left, vm);
    }, host));
}

/** The failure for a VM that no host accepts, with each host's reason. */
export const noTarget = (refusals: readonly PlacementRefusal[]): FailureReport => failureReport(
  'evacuation/no-target', refusals.length === 0 ? 'there is no other host'
    : refusals.map(({ host, code, detail }) => `${host}: ${code} (${detail})`).join('; ')
      + consentHint(refusals));

export interface Wave {
  readonly moves: readonly PlannedMigration[];
  /** With the skips of VMs that no host takes. */
  readonly rows: readonly EvacuationRow[];
}

interface WaveInput {
  readonly rows: readonly EvacuationRow[];
  readonly survey: HostInventory;
  readonly policy: EvacuationPolicy;
  readonly nowMs: number;
}

const isDueAt = (nowMs: number) => ({ state, retryAtMs }: EvacuationRow): boolean =>
  state === 'waiting' && (retryAtMs ?? 0) <= nowMs;

/** Plans the next migrations from rows that are up to date with the inventory. */
export function planWave(input: WaveInput, patched: Patched): Wave {
  const isDue = isDueAt(input.nowMs);
  const due = inOrder(input.rows.filter(isDue), input.policy);
  const waveSize = input.policy.concurrency * waveFactor;
  let wave = placeRows(due.slice(0, waveSize), input);
  // Without a migration, nothing would wake the evacuation for the VMs behind this wave.
  if (wave.moves.length === 0 && due.length > waveSize && patched(patches.plansPastSkips)) {
    wave = placeRows(due, input);
  }
  const { moves, rows } = wave;
  if (moves.length > 0) return { moves: moves.slice(0, waveSize), rows };
  // What is still due waits for a running migration; a retry time in the past would end that wait.
  const isOverdue = (row: EvacuationRow): boolean => isDue(row) && row.retryAtMs !== null;
  return rows.some(isOverdue) && patched(patches.clearsDueRetries)
    ? { moves, rows: rows.map((row) => (isOverdue(row) ? { ...row, retryAtMs: null } : row)) }
    : wave;
}

function placeRows(due: readonly EvacuationRow[], { rows, survey, policy }: WaveInput): Wave {
  const vms = due.flatMap(({ vm }) => survey.vms.filter((one) => one.vm === vm));
  const { moves, unplaced } = placeVms({
    vms, hosts: hostsLessMoving(rows, survey), targets: policy.targets,
    excluded: (vm) => rows.find((row) => row.vm === vm)?.refusals ?? [],
  });
  // A VM that may burst gets one migration without a target, which chooses among its clouds.
  const triedOf = (vm: string) => rows.find((row) => row.vm === vm && row.target === anyHost);
  const bursts = vms.filter(({ vm, burst }) => burst !== undefined && policy.targets === null
    && triedOf(vm) === undefined && unplaced.some((one) => one.vm === vm));
  const skips = new Map(unplaced.filter(({ vm }) => !bursts.some((one) => one.vm === vm))
    .map(({ vm, refusals }) => [vm, triedOf(vm)?.failure ?? noTarget(refusals)]));
  // It goes last, or it could take the room that was planned for a VM that cannot burst.
  const mustWait = moves.length > 0 || rows.some((row) => isSending(row) && row.target !== anyHost);
  return {
    moves: mustWait ? moves : bursts.map(({ vm, host }) => ({ vm, source: host, target: anyHost })),
    rows: rows.map((row): EvacuationRow => {
      const failure = skips.get(row.vm);
      return failure === undefined ? row : { ...row, state: 'skipped', failure };
    }),
  };
}

/** The row after a failed attempt. */
function afterFailure(
  row: EvacuationRow, failure: FailureReport, nowMs: number, patched: Patched,
): EvacuationRow {
  const ended = { ...row, endedAtMs: nowMs, failure };
  const { code, detail } = failure;
  if (ofOthers.includes(code) || (code === 'vm/unknown' && !patched(patches.countsCrashes))) {
    return { ...ended, state: 'busy' };
  }
  if (ofTheVm.includes(code) || (code === 'vm/not-running' && !patched(patches.countsCrashes))) {
    return { ...ended, state: 'skipped' };
  }
  if (isOfTheTarget(code) && row.target !== null) {
    const refusals = [...row.refusals, { host: row.target, code, detail }];
    return { ...ended, state: 'waiting', refusals };
  }
  const failedCount = row.failedCount + 1;
  return failedCount >= triesMax ? { ...ended, failedCount, state: 'skipped' } : {
    ...ended, failedCount, state: 'waiting',
    retryAtMs: nowMs + firstRetryMs * 2 ** (failedCount - 1),
  };
}

/** Problems that the row's state does not show. A VM that lost its memory may still have left. */
function warningsOf(outcome: MigrationOutcome): readonly FailureReport[] {
  if (outcome.kind === 'damaged') return [];
  if (outcome.kind === 'completed') return outcome.warnings;
  const isLost = outcome.kind === 'failed' && outcome.failure.code === 'vm/memory-lost';
  const losses = isLost ? [outcome.failure] : outcome.wasRebooted
    ? [failureReport('vm/memory-lost', `${outcome.source} booted it cold`)] : [];
  return [...losses, ...outcome.compensationFailures];
}

/** The row after a migration. A VM whose migration a user cancelled is not retried. */
export function rowAfterMigration(
  before: EvacuationRow, outcome: MigrationOutcome | FailureReport, nowMs: number, patched: Patched,
): EvacuationRow {
  if (!('kind' in outcome)) return afterFailure(before, outcome, nowMs, patched);
  const warnings = [...before.warnings ?? [], ...warningsOf(outcome)];
  const row = warnings.length === 0 ? before : { ...before, warnings };
  if (outcome.kind === 'completed') {
    const target = row.target === anyHost ? outcome.target : row.target;
    return { ...row, state: 'moved', target, endedAtMs: nowMs, failure: null };
  }
  if (outcome.kind === 'failed' && outcome.failure.code === 'vm/memory-lost') {
    if (outcome.runsOn === outcome.source && patched(patches.countsCrashes)) {
      return afterFailure(row, outcome.failure, nowMs, patched);
    }
    // Its host died under it there: it has left this one all the same.
    const target = outcome.runsOn ?? row.target;
    return { ...row, state: 'moved', target, endedAtMs: nowMs, failure: outcome.failure };
  }
  if (outcome.kind === 'damaged') {
    const { detail } = outcome.exactness;
    const failure = failureReport('migration/damaged', detail);
    return { ...row, state: 'skipped', endedAtMs: nowMs, failure };
  }
  return outcome.kind === 'failed' ? afterFailure(row, outcome.failure, nowMs, patched) : {
    ...row, state: 'skipped', endedAtMs: nowMs,
    failure: failureReport('migration/cancelled', `by ${outcome.by}`),
  };
}

/** True while the row's migration has not switched over. */
export const isSending = ({ state, handedOver }: EvacuationRow): boolean =>
  state === 'moving' && handedOver !== true;

/** True while the row counts towards the concurrency limit. */
export const takesSlot = (row: EvacuationRow): boolean => isSending(row) && row.isEnding !== true;

/** Each running migration's bandwidth share, which grows as fewer remain. 0 means no limit. */
export function bandwidthPart(
  policy: Pick<EvacuationPolicy, 'bandwidthBytesPerSecond' | 'concurrency'>,
  rows: readonly EvacuationRow[],
): number {
  const { bandwidthBytesPerSecond, concurrency } = policy;
  if (bandwidthBytesPerSecond === 0) return 0;
  const openCount = rows.filter((row) => row.state === 'waiting' || isSending(row)).length;
  const sharers = Math.max(1, Math.min(concurrency, openCount));
  return Math.max(1, Math.floor(bandwidthBytesPerSecond / sharers));
}
