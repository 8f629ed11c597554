/**
 * Advice for a migration that will not converge, with the commands that would finish it. Derived
 * from the status; the engine (native/core) makes the forecast.
 */
import { limits } from '../../contracts/limits.ts';
import type { MigrationStatus } from '../../contracts/migration.ts';
import { formatBytes, formatMillis } from '../../contracts/units.ts';

/** Margin over the estimated last pass: the next round would miss a budget that only just fits. */
const budgetMargin = 1.25;
/** The longest budget that `migration set` takes, ms. */
const downtimeBudgetMsMax = 60_000;

/** Why the migration will not finish, and remedies, the least intrusive first. */
export interface ConvergenceAdvice {
  readonly reason: string;
  readonly remedies: readonly { readonly command: string; readonly effect: string }[];
}

const rate = (value: number): string => `${formatBytes(Math.max(0, Math.round(value)))}/s`;

/** Returns null while the migration is expected to finish. `migration` is its name in commands. */
export function convergenceAdvice(
  { migration, status }: { readonly migration: string; readonly status: MigrationStatus },
): ConvergenceAdvice | null {
  const { progress, policy, vm, target } = status;
  const copying = status.phase === 'copy-disk' || status.phase === 'copy-memory';
  if (progress === null || !copying || status.outcome !== null) return null;
  const { outlook, dirtyBytesPerSecond, sendBytesPerSecond, estimatedDowntimeMs } = progress;
  const cap = policy.bandwidthBytesPerSecond;
  const widen = cap === 0 ? [] : [{
    command: `novacron migration set ${migration} --bandwidth none`,
    effect: `the migration is limited to ${rate(cap)}`,
  }];
  const again = (option: string): string =>
    `novacron migration cancel ${migration} && novacron migrate ${vm} --to ${target} ${option}`;
  if (outlook === 'not-converging') {
    const budgetMs = Math.ceil((estimatedDowntimeMs ?? Infinity) * budgetMargin / 10) * 10;
    const faster = dirtyBytesPerSecond > sendBytesPerSecond ? 'faster than' : 'as fast as';
    return {
      reason: `memory changes ${faster} the link carries it (${rate(dirtyBytesPerSecond)} changed, `
        + `${rate(sendBytesPerSecond)} sent): with a downtime budget of `
        + `${formatMillis(policy.downtimeBudgetMs)} and post-copy ${policy.postCopy} the `
        + 'migration does not converge and will be aborted, unless the guest writes less',
      remedies: [
        ...widen,
        ...(budgetMs <= downtimeBudgetMsMax ? [{
          command: `novacron migration set ${migration} --downtime-budget ${budgetMs}ms`,
          effect: `the VM is then paused for about ${formatMillis(budgetMs)}`,
        }] : []),
        ...((policy.throttlePercentMax ?? 0) < limits.throttlePercentMax ? [{
          command: again(`--throttle ${limits.throttlePercentMax}`),
          effect: 'the guest is slowed, step by step, until the copy catches up',
        }] : []),
        {
          command: again('--post-copy when-needed'),
          effect: 'memory is fetched after the switchover; a host that dies then costs a cold boot',
        },
      ],
    };
  }
  if (outlook !== 'past-deadline') return null;
  return {
    reason: `the migration will miss its deadline (${rate(sendBytesPerSecond)} sent, `
      + `${rate(dirtyBytesPerSecond)} changed) and will be aborted then`,
    remedies: [...widen, {
      command: again('--deadline 24h'), effect: 'a new request with more time',
    }],
  };
}

/** The advice as lines for people. */
export const adviceLines = ({ reason, remedies }: ConvergenceAdvice): string[] => [
  reason, ...remedies.map(({ command, effect }) => `  ${command}  (${effect})`)];
