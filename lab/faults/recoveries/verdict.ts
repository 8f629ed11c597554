/** Judges a recovery by its lost writes, its running copies and the truth of its messages. Pure. */
import { exitCodes } from '../../../cli/exit-codes.ts';
import type { RecoveryRow } from '../../../contracts/recovery/recovery.ts';
import type { Copies } from '../watch.ts';
import type { Loss } from './cells.ts';

/** What one `novacron recover` said. */
export interface Message {
  readonly exitCode: number;
  readonly code: string | null;
  readonly detail: string | null;
  /** Null if it said nothing about the VM, as when Temporal was unreachable. */
  readonly state: RecoveryRow['state'] | null;
  readonly pointAtMs: number | null;
}

/** A message, and what the lab found after it. */
export interface Attempt extends Message {
  /** The repository has a seal on the old host's branch. */
  readonly isSealed: boolean;
  /** The new host had a QEMU of the VM as the command ended. */
  readonly hasVmm: boolean;
}

export interface RecoveryEvidence extends Copies {
  readonly loss: Loss;
  /** Null stands for a command that did not end. */
  readonly attempts: readonly (Attempt | null)[];
  /** The old host came back during the recovery, so a refusal may be right. */
  readonly mayStay: boolean;
  /** The only host with a QEMU of the VM in the end, if the guest answers. */
  readonly servedBy: 'old' | 'new' | null;
  /** The newest point that the old site had reported as stored. */
  readonly reportedPointAtMs: number;
  /** When each missing write was acknowledged; null if they could not be read. */
  readonly lostAtMs: readonly number[] | null;
  /** What the guest's replies show that no single VM would. */
  readonly torn: string | null;
  /** What should have followed without a command, and did not. */
  readonly unfinished: readonly string[];
}

export interface RecoveryVerdict {
  readonly outcome: 'recovered' | 'stayed' | 'stuck' | 'down';
  /** Missing writes that were promised to survive. */
  readonly lostWrites: number | null;
  readonly violations: readonly string[];
}

function untruthOf(attempt: Attempt, wasSealed: boolean): string | null {
  const { exitCode, code, state, isSealed, hasVmm } = attempt;
  if (code === 'internal') return 'reported an internal error';
  if ((exitCode === exitCodes.ok) !== (state === 'healthy')) {
    return `exited with ${exitCode}, but gave the state ${state}`;
  }
  const deniesChange = state === 'unchanged' || exitCode === exitCodes.refused;
  if (deniesChange && isSealed && !wasSealed) return 'said that nothing changed, but sealed the VM';
  if (state === null || state === 'unchanged') return null;
  if (!isSealed) return `said ${state}, but the old branch has no seal`;
  return hasVmm === (state !== 'sealed') ? null
    : `said ${state}, but the new host had ${hasVmm ? 'a' : 'no'} QEMU`;
}

/** Writes that were acknowledged before this time must survive. */
function promisedUntilMs(
  { loss, servedBy, attempts, reportedPointAtMs }: RecoveryEvidence,
): number {
  if (loss === 'handover' || servedBy === 'old') return Infinity;
  // Later commands name points of the new branch.
  const sealing = attempts.find((attempt) => attempt?.isSealed);
  return Math.max(reportedPointAtMs, sealing?.pointAtMs ?? 0);
}

function endOf(
  { attempts, servedBy, mayStay }: RecoveryEvidence,
): [outcome: RecoveryVerdict['outcome'], violation: string | null] {
  const last = attempts.at(-1);
  if (!last) return ['stuck', 'the command did not end'];
  const isRefused = mayStay && last.code === 'recovery/alive';
  if (last.exitCode !== exitCodes.ok && !isRefused) {
    return ['stuck', `repeating the command did not help: ${last.code}`];
  }
  if (servedBy === null) return ['down', 'the guest does not answer from exactly one host'];
  return [servedBy === 'old' ? 'stayed' : 'recovered', isRefused === (servedBy === 'old') ? null
    : `the command said ${last.state}, but the ${servedBy} host runs the VM`];
}

export function judgeRecovery(seen: RecoveryEvidence): RecoveryVerdict {
  const { attempts, vcpuRunningMax, effectiveMax, lostAtMs } = seen;
  const [outcome, wrongEnd] = endOf(seen);
  const untilMs = promisedUntilMs(seen);
  const lostWrites = lostAtMs?.filter((atMs) => atMs < untilMs).length ?? null;
  const violations = [
    vcpuRunningMax > 1 && `${vcpuRunningMax} copies ran at once`,
    effectiveMax > 1 && `${effectiveMax} copies were effective at once`,
    Math.min(vcpuRunningMax, effectiveMax) === 0 && 'the observer saw no copy at all',
    lostWrites === null ? 'the writes could not be read back'
      : lostWrites > 0 && `${lostWrites} promised writes lost`,
    seen.torn, wrongEnd, ...seen.unfinished,
    ...attempts.map((attempt, index) => {
      const untruth = attempt && untruthOf(attempt, attempts[index - 1]?.isSealed ?? false);
      return untruth && `command ${index + 1} ${untruth}`;
    }),
  ].filter((text) => typeof text === 'string');
  return { outcome, lostWrites, violations };
}
