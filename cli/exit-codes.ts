/**
 * Exit codes of `novacron`, and how failures and outcomes map to them. The CLI reference is
 * generated from this table.
 */
import type { EvacuationOutcome } from '../contracts/evacuation.ts';
import type { FailureCode } from '../contracts/failures.ts';
import type { HostFailoverOutcome } from '../contracts/host-failover.ts';
import type { MigrationOutcome } from '../contracts/migration.ts';
import type { MigrationPlan } from '../contracts/migration/plan.ts';

export const exitCodes = {
  ok: 0,
  internal: 1,
  usage: 2,
  refused: 3,
  moveFailed: 4,
  cancelled: 5,
  unreachable: 6,
  notAllowed: 7,
  vmDown: 8,
  degraded: 9,
  interrupted: 130,
} as const;
export type ExitCode = (typeof exitCodes)[keyof typeof exitCodes];

/** Meaning of each code, for the reference. */
export const exitCodeMeanings: Readonly<Record<ExitCode, string>> = {
  0: 'done, or already in the requested state',
  1: 'internal error; report it with the log',
  2: 'wrong usage, configuration or input; nothing was changed',
  3: 'refused (preflight, state of the VM, host or migration); nothing was changed, unless a '
    + 'migration has failed with `vm/memory-lost`, `vm/at-other-site`, '
    + '`migration/taken-back` or `migration/target-gone`',
  4: 'the step failed; the output names the VM\'s host (after a failed migration, the source)',
  5: 'cancelled; the VM stays on its source host',
  6: 'Temporal, the ledger, a host or the enrolment endpoint is unreachable',
  7: 'the certificate does not allow it, is revoked or expired',
  8: 'the step failed and the VM is not running: action is needed',
  9: '`status`: all parts are up, but something that it names needs attention; `diff` and '
    + '`drift`: there are differences',
  130: 'interrupted while watching; the operation continues',
};

const notAllowedCodes: readonly FailureCode[] = ['link/refused', 'ownership/role',
  'certificate/revoked', 'temporal/refused', 'api/unauthenticated', 'api/forbidden',
  'login/refused', 'login/failed', 'login/ended'];
const refusedFamilies = ['preflight', 'vm', 'host', 'site', 'migration', 'evacuation', 'schedule',
  'backup', 'api', 'project', 'proposal'];
const refusedCodes: readonly FailureCode[] = ['ownership/refused', 'ownership/outdated',
  'ownership/restoring', 'rollout/unknown', 'rollout/open', 'rollout/refused', 'upgrade/refused',
  'function/unknown', 'function/refused', 'model/unknown', 'serverless/refused', 'control/refused',
  'recovery/unconfirmed', 'recovery/unfenced', 'recovery/alive', 'recovery/claimed',
  'recovery/in-cloud', 'recovery/from-copy', 'recovery/continued',
  'repository/unknown', 'repository/refused', 'repository/key', 'repository/no-point',
  'restore/running', 'restore/incomplete', 'drill/unknown', 'hook/unknown',
  'replication/excluded-disk', 'email/unknown', 'incident/unknown', 'incident/refused',
  'experiment/refused',
  'files/not-installed', 'files/no-volume', 'files/not-found', 'files/encrypted',
  'cloud/unknown', 'cloud/guest', 'cloud/cost', 'cloud/claimed'];
/** Codes in those families that mean a step failed after it had started. */
const failedCodes: readonly FailureCode[] = ['vm/start-failed', 'vm/stopped-itself',
  'migration/deadline', 'migration/not-converging', 'migration/digest', 'migration/torn',
  'migration/not-here'];

/** Exit code of a failure. */
export function exitCodeOfFailure(code: FailureCode): ExitCode {
  const [family = '', kind = ''] = code.split('/');
  if (code === 'internal') return exitCodes.internal;
  if (family === 'input' || code === 'temporal/unprepared') return exitCodes.usage;
  if (kind === 'unreachable' || code === 'link/lost') return exitCodes.unreachable;
  if (notAllowedCodes.includes(code)) return exitCodes.notAllowed;
  if (kind === 'cancelled') return exitCodes.cancelled;
  if (failedCodes.includes(code)) return exitCodes.moveFailed;
  if (refusedFamilies.includes(family) || refusedCodes.includes(code)) return exitCodes.refused;
  return exitCodes.moveFailed;
}

/** Exit code of a host's evacuation or failover. VMs left behind count as a failure. */
export function exitCodeOfHost(
  { kind, failure }: Pick<EvacuationOutcome | HostFailoverOutcome, 'kind' | 'failure'>,
): ExitCode {
  if (failure !== null) return exitCodeOfFailure(failure.code);
  if (kind === 'cancelled') return exitCodes.cancelled;
  return kind === 'completed' ? exitCodes.ok : exitCodes.moveFailed;
}

/** Exit code of a finished migration. */
export function exitCodeOfOutcome(outcome: MigrationOutcome): ExitCode {
  switch (outcome.kind) {
    case 'completed': return exitCodes.ok;
    case 'cancelled': return exitCodes.cancelled;
    case 'damaged': return exitCodes.vmDown;
    case 'failed': {
      const code = exitCodeOfFailure(outcome.failure.code);
      if (code === exitCodes.refused || code === exitCodes.usage) return code;
      if (outcome.source === null) return code;
      return outcome.runsOn === null ? exitCodes.vmDown : exitCodes.moveFailed;
    }
  }
}

/** Exit code of a plan: the one that the migration would have now. */
export function exitCodeOfPlan(plan: Exclude<MigrationPlan, { kind: 'failed' }>): ExitCode {
  if (plan.kind === 'under-way') return exitCodeOfFailure('migration/open');
  const [obstacle] = plan.obstacles;
  if (obstacle !== undefined) return exitCodeOfFailure(obstacle.code);
  switch (plan.survey?.prediction.outlook) {
    case 'not-converging': return exitCodeOfFailure('migration/not-converging');
    case 'past-deadline': return exitCodeOfFailure('migration/deadline');
    default: return exitCodes.ok;
  }
}
