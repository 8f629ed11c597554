/**
 * Determines what happened to a VM between its start by a migration and its verification, from the
 * ledger and then from its VMM's liveness. Changes nothing.
 */
import { plainReport } from '../../../contracts/migration/verification.ts';
import type { VerificationReport } from '../../../contracts/migration/verification.ts';
import { CodedError, failureReport } from '../../../contracts/failures.ts';
import type { FailureCode } from '../../../contracts/failures.ts';
import type { HostName, VmName } from '../../../contracts/identity.ts';
import type { HostActivities, StepInput } from '../../../contracts/migration.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { VmRunState } from '../../../contracts/runner.ts';
import { isLeasePaused } from '../fencing/lease-keeper.ts';
import type { HostContext } from '../host-context.ts';
import { readEntry } from '../migration/ledger-steps.ts';

type Answer = Awaited<ReturnType<HostActivities['verifyTarget']>>;

/** `undecided`: its VMM is gone, and it is not yet decided whether the VM restarts. */
export type Fate = FailureCode | 'runs' | 'undecided';

/** Returns the fate of a VM that a migration started on `host`. Pure. */
export function fateOf(
  { entry, host, epoch, hasVmm }: {
    readonly entry: VmEntry; readonly host: HostName;
    /** Before the move's Commit. */
    readonly epoch: number;
    readonly hasVmm: boolean;
  },
): Fate {
  const isDeclined = entry.phase === 'unsettled' && entry.lastStarted < entry.epoch;
  if (entry.owner !== host || isDeclined) return 'migration/taken-back';
  if (entry.epoch > epoch + 1) return 'vm/memory-lost';
  if (hasVmm) return 'runs';
  return entry.desired === 'stopped' ? 'vm/stopped-itself' : 'undecided';
}

/** Returns the verification report of a VM that is paused here with damage, or null. */
export async function damageOf(
  context: Pick<HostContext, 'readNote'>, vm: VmName,
): Promise<VerificationReport | null> {
  const note = await context.readNote(vm);
  return note?.stage === 'damaged' ? note.exactness ?? null : null;
}

/** `mayResume`: its migration is open, and the sweep or a renewal of its lease ends its pause. */
export async function lookAtArrival(
  { hypervisor }: Pick<HostContext, 'hypervisor'>, { vm, phase }: VmEntry,
): Promise<{ readonly runState: VmRunState; readonly mayResume: boolean }> {
  if (phase !== 'unsettled') return { ...await hypervisor.look(vm), mayResume: false };
  const mayBeFenced = async (): Promise<boolean> =>
    await isLeasePaused(hypervisor.paths(vm).guardSocket) !== false;
  // A silent VMM takes seconds to look at, in which its lease may end or return.
  const wasFenced = await mayBeFenced();
  const { runState } = await hypervisor.look(vm);
  const isFenced = runState === 'failed' && (wasFenced || await mayBeFenced());
  return { runState, mayResume: runState === 'paused' || isFenced };
}

/**
 * Returns the verification result of a VM that no longer runs as its migration started it; null for
 * one that does. Failure: migration/not-here while that is undecided.
 */
export async function sinceStart(
  { world, host, hypervisor }: Pick<HostContext, 'world' | 'host' | 'hypervisor'>,
  { vm, migration, epoch }: StepInput,
): Promise<Answer | null> {
  const entry = await readEntry(world, vm);
  if (entry === null || entry.migration !== migration) return null;
  const fate = fateOf({ entry, host, epoch, hasVmm: await hypervisor.vmmPid(vm) !== null });
  if (fate === 'runs') return null;
  if (fate === 'undecided') {
    throw new CodedError('migration/not-here', `the VMM of ${vm} is gone: it starts again, or not`);
  }
  return {
    digest: entry.ready?.digest ?? '', since: failureReport(fate, entry.cause),
    exactness: plainReport('unverified', 'the VM no longer runs as the migration started it'),
  };
}
