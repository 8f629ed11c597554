/** What the recovery campaign does in each run, drawn from a seed. Pure. */
import { Random } from '../../sim/random.ts';
import { mostFirst } from '../coverage.ts';

/** How the old host loses the VM. One that is `cut-off` from the repository keeps serving. */
export const losses = ['power-cut', 'cut-off', 'handover'] as const;
export type Loss = (typeof losses)[number];

/** A phase begins when Temporal schedules its activity; `command` when the CLI is started. */
export const activityOfPhase = {
  command: null, survey: 'surveyRecovery', prepare: 'reuseDisks', seal: 'sealBranch',
  lease: 'awaitWitnessLease', record: 'recordRecovery', files: 'restoreVmFiles', start: 'startVm',
  boot: 'runHealthCheck',
} as const;
export type RecoveryPhase = keyof typeof activityOfPhase;
export const recoveryPhases = Object.keys(activityOfPhase) as RecoveryPhase[];

const signals = ['sigkill', 'sigstop'] as const;

/** All but the last two are at the recovering site. */
const faultsOf = {
  'runner': signals, 'control-worker': [...signals, 'cut-repository'], 'ledger': signals,
  'temporal': signals, 'vmm': signals, 'guard': ['sigkill'], 'disk-server': signals,
  'host': ['power-cut', 'cut-repository', 'cut-ledger', 'cut-temporal'],
  'repository': ['sigstop', 'reset'], 'old-host': ['return'],
} as const;
export type RecoveryVictim = keyof typeof faultsOf;
export type RecoveryFault = (typeof faultsOf)[RecoveryVictim][number];
export const recoveryVictims = Object.keys(faultsOf) as RecoveryVictim[];
export const recoveryFaults: readonly RecoveryFault[] =
  [...new Set(Object.values(faultsOf).flat())];

export interface RecoveryCell {
  readonly loss: Loss;
  readonly phase: RecoveryPhase;
  readonly victim: RecoveryVictim;
  readonly fault: RecoveryFault;
}

export const nameOfRecoveryCell = ({ loss, phase, victim, fault }: RecoveryCell): string =>
  `${victim} ${fault} at ${phase} after ${loss}`;

function isPossible({ loss, phase, victim, fault }: RecoveryCell): boolean {
  if (victim === 'control-worker' && fault === 'cut-repository') {
    // The worker needs the repository only up to the seal.
    return recoveryPhases.indexOf(phase) <= recoveryPhases.indexOf('seal');
  }
  if (phase === 'lease' && loss !== 'cut-off') return false;
  if (victim === 'old-host') return loss !== 'handover';
  return !['vmm', 'guard', 'disk-server'].includes(victim) || phase === 'start' || phase === 'boot';
}

export const recoveryCells: readonly RecoveryCell[] = recoveryVictims.flatMap((victim) =>
  faultsOf[victim].flatMap((fault) => recoveryPhases.flatMap((phase) =>
    losses.map((loss) => ({ loss, phase, victim, fault }))))).filter(isPossible);

export interface RunPlan extends RecoveryCell {
  readonly fencing: 'manual' | 'witness';
  /** Whether the new host may reuse the disks that it has from an earlier run. */
  readonly keepsDisks: boolean;
  /** From the start of the phase to the fault. */
  readonly delayMs: number;
  /** Until the lab undoes the fault. */
  readonly forMs: number;
}

/** The other phases take a fraction of a second. */
const delayMsMax: Readonly<Partial<Record<RecoveryPhase, number>>> =
  { command: 1_500, lease: 30_000, boot: 2_000 };

function planOf(cell: RecoveryCell, random: Random): RunPlan {
  const { loss, phase, victim, fault } = cell;
  const isInstant = ['sigkill', 'power-cut', 'return'].includes(fault);
  return {
    ...cell, fencing: loss === 'cut-off' ? 'witness' : 'manual',
    keepsDisks: random.isHit(0.5) && phase !== 'files' && victim !== 'disk-server',
    // The disk server ends as soon as the small disk is filled.
    delayMs: random.below((victim === 'disk-server' ? null : delayMsMax[phase]) ?? 200),
    // On both sides of the timeouts of heartbeats, steps and the ledger's leases.
    forMs: isInstant ? 1_000 : 2_000 + random.below(23_000),
  };
}

/** Each victim, fault and phase comes once before any comes again, as far as they combine. */
export function planRuns(
  cells: readonly RecoveryCell[], { seed, count }: { seed: number; count: number },
): RunPlan[] {
  const random = new Random(seed);
  const shuffled = cells.map((cell) => ({ cell, rank: random.share() }))
    .toSorted((a, b) => a.rank - b.rank).map(({ cell }) => cell);
  return mostFirst(shuffled, {
    count, served: [],
    worthsOf: ({ loss, phase, victim, fault }) => new Map([
      [victim, 8], [fault, 4], [`${victim} ${fault}`, 2], [phase, 1], [`after ${loss}`, 1]]),
  }).map((cell) => planOf(cell, random));
}
