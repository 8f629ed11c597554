/** Validates commands to a migration against its phase. Pure. */
import type { FailureCode } from '../../contracts/failures.ts';
import { limits } from '../../contracts/limits.ts';
import type {
  MigrationPhase, MigrationPolicy, SessionCommand,
} from '../../contracts/migration.ts';

/** What the decision depends on. */
export interface CommandContext {
  readonly phase: MigrationPhase;
  readonly pointOfNoReturnPassed: boolean;
  readonly cancelled: boolean;
  readonly policy: MigrationPolicy;
}
export interface CommandRefusal {
  readonly code: FailureCode;
  readonly detail: string;
}

/** Ten minutes: a longer blackout is a stop, not a live migration. */
const downtimeBudgetMsMax = 600_000;

export const isCopying = (phase: MigrationPhase): boolean =>
  phase === 'copy-disk' || phase === 'copy-memory';
const isWhole = (value: unknown): value is number =>
  typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;

function invalidArgument(command: SessionCommand): string | null {
  if (command.kind === 'set-bandwidth') {
    return isWhole(command.bandwidthBytesPerSecond) ? null
      : 'bandwidthBytesPerSecond must be a whole number, 0 for no limit';
  }
  if (command.kind === 'set-downtime-budget') {
    const budget: unknown = command.downtimeBudgetMs;
    return isWhole(budget) && budget >= 1 && budget <= downtimeBudgetMsMax ? null
      : `downtimeBudgetMs must be a whole number from 1 to ${downtimeBudgetMsMax}`;
  }
  if (command.kind === 'set-deadline') {
    const deadline: unknown = command.deadlineMs;
    return isWhole(deadline) && deadline >= 1 && deadline <= limits.durationMsMax ? null
      : `deadlineMs must be a whole number from 1 to ${limits.durationMsMax}`;
  }
  if (command.kind === 'cancel') {
    return typeof command.by === 'string' && command.by.length <= 200 ? null
      : 'by must be a text of at most 200 characters';
  }
  return null;
}

/** Returns the reason for refusing the command, or null if it is accepted. */
export function refusalOf(command: SessionCommand, context: CommandContext): CommandRefusal | null {
  const { phase, pointOfNoReturnPassed, cancelled, policy } = context;
  const problem = invalidArgument(command);
  if (problem !== null) return { code: 'input/invalid', detail: problem };
  if (phase === 'done') return { code: 'migration/past-return', detail: 'the migration has ended' };
  if (pointOfNoReturnPassed) {
    return {
      code: 'migration/past-return',
      detail: `${command.kind} comes too late: the VM runs at the target`,
    };
  }
  if (command.kind === 'cancel') return null;
  if (cancelled || phase === 'compensating') {
    return { code: 'migration/cancelled', detail: `${command.kind}: it is being undone` };
  }
  if (command.kind !== 'post-copy-now') return null;
  if (policy.postCopy === 'never') {
    return { code: 'input/invalid', detail: 'post-copy was not consented to in the request' };
  }
  return phase === 'copy-memory' ? null
    : { code: 'input/invalid', detail: `post-copy-now: no memory is copied in ${phase}` };
}

/** The policy after a command, for steps that have not begun. */
export function policyAfter(policy: MigrationPolicy, command: SessionCommand): MigrationPolicy {
  if (command.kind === 'set-bandwidth') {
    return { ...policy, bandwidthBytesPerSecond: command.bandwidthBytesPerSecond };
  }
  if (command.kind === 'set-downtime-budget') {
    return { ...policy, downtimeBudgetMs: command.downtimeBudgetMs };
  }
  return command.kind === 'set-deadline' ? { ...policy, deadlineMs: command.deadlineMs } : policy;
}
