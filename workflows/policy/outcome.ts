/** Derives a migration's outcome from the results of its session and the ledger. Pure. */
import { failureReport } from '../../contracts/failures.ts';
import type { FailureCode, FailureReport } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import type {
  LateStats, MigrateVmInput, MigrationCompleted, MigrationNames, MigrationStatus, Reassignment,
  TransferStats,
} from '../../contracts/migration.ts';
import type { PostCopyStalls } from '../../contracts/migration/post-copy.ts';
import { formatBytes } from '../../contracts/units.ts';
import type { VmLocation } from '../../contracts/vm-lifecycle.ts';

export const initialStatus = (
  { vm, target, policy, carried }: MigrateVmInput,
): MigrationStatus => ({
  version: 1, phase: 'preflight', vm, source: null, target, engine: 'direct',
  percent: carried?.percent ?? 0, pointOfNoReturnPassed: false, policy, size: null, progress: null,
  torn: carried?.torn, waitingFor: null, outcome: null,
});

/** Statistics of a migration whose session is gone, for example after a workflow reset. */
export const unknownStats: TransferStats = {
  totalMs: 0,
  totalParts: null,
  mode: 'pre-copy',
  downtimeMs: 0,
  downtimeParts: {
    stopMs: 0, lastPassMs: 0, deviceStateMs: 0, flushMs: 0, commitMs: 0, gateMs: 0, startedMs: 0,
    resumeMs: 0,
  },
  rounds: 0,
  bytesOnWire: 0,
  memoryBytesSent: 0,
  diskBytesSent: 0,
  postCopyFaults: 0,
  convergence: 'unknown: the session ended before its figures were read',
};

/**
 * Adds the bytes sent after the switchover and the target's `stalls`. `late` is null if the session
 * was gone by then, and undefined from older runners.
 */
export const withLateStats = (
  figures: TransferStats, late: LateStats | null | undefined,
  stalls: PostCopyStalls | null = null,
): TransferStats => ({
  ...figures,
  ...(stalls === null ? {} : { postCopyFaults: stalls.count, postCopyStalls: stalls }),
  bytesOnWire: Math.max(figures.bytesOnWire, late?.bytesOnWire ?? 0),
  memoryBytesSent: Math.max(figures.memoryBytesSent, late?.memoryBytesSent ?? 0),
});

/** The outcome of a request whose VM is already on the target. */
export const alreadyOnTarget = (names: MigrationNames, epoch: number): MigrationCompleted => ({
  ...names, kind: 'completed', source: names.target, wasOnTarget: true, digest: '', warnings: [],
  figures: { ...unknownStats, convergence: 'nothing to transfer' },
  epochBefore: epoch, epochAfter: epoch,
});

/** The failure of a request whose VM left the source before it could be reserved. */
export const migratedMeanwhile = (
  { vm, source, target }: MigrationNames, host: HostName,
): FailureReport => failureReport(host === target ? 'migration/same-host' : 'ownership/refused',
  `another request moved ${vm} from ${source} to ${host} meanwhile`);

const lostWithHost = (to: HostName): FailureReport =>
  failureReport('vm/memory-lost', `its host was lost, and the ledger gave it to ${to}`);

/** The failure that a reassignment means for the migration; undefined if there was none. */
export const lossBy = ({ failedOverTo, leftSite }: Reassignment): FailureReport | undefined =>
  (failedOverTo === undefined ? leftSite : lostWithHost(failedOverTo));

/** A cold boot raises the epoch by one. A revert or a round trip adds two. */
export function withReboot(
  names: MigrationNames, epochBefore: number | null, now: VmLocation | null,
): MigrationNames {
  // Giving the VM up to a recovery adds one too, but stops it.
  const isRunning = now?.desired === 'running' && names.offline !== true;
  return isRunning && now.host === names.source && now.epoch - 1 === epochBefore
    ? { ...names, wasRebooted: true } : names;
}

const runsOnNoHost: readonly FailureCode[] = [
  'vm/stopped-itself', 'vmm/gone', 'vm/not-running', 'vm/at-other-site'];

/** The host that runs the VM after a failure, given the one that has it otherwise. */
export const runsOnAfter = (failure: FailureReport, host: HostName | null): HostName | null =>
  runsOnNoHost.includes(failure.code) ? null : host;

/** The engine reports a slow transfer, but not that the requester has limited it. */
export function namingLimit(failure: FailureReport, bytesPerSecond: number): FailureReport {
  const wasTooSlow = ['migration/deadline', 'migration/not-converging'].includes(failure.code);
  return !wasTooSlow || bytesPerSecond === 0 ? failure : { ...failure,
    detail: `--bandwidth limited it to ${formatBytes(bytesPerSecond)}/s; ${failure.detail}` };
}
