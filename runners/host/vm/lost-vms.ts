/**
 * Rules for VMs that should run here but have no VMM, because the VMM, its guard or the host died.
 * Decides which are restarted cold, which were stopped deliberately, and how often a restart is
 * tried. The ledger decides whether they may run. A VM whose migration may still be reverted is
 * left to the migration's rules.
 */
import type { HostName, VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { isGuestPowerOff, type VmmExit } from '../../hypervisor/guard-process.ts';

/** The runner's observations of a stopped VM. */
export interface StoppedVm {
  readonly entry: VmEntry;
  readonly host: HostName;
  /** Exit status of its last VMM; null when none was recorded because the host went down. */
  readonly exit: VmmExit | null;
  /** An operator stopped it on this host, bypassing the ledger. */
  readonly endedHere: boolean;
  /** This runner saw it run since the last stop that was asked for. */
  readonly ranHere: boolean;
}

/** `record`: report the deliberate stop to the ledger. */
export type StoppedStep = 'leave' | 'start' | 'record';

/**
 * Returns the action for a stopped VM. A deliberate stop (by an operator, or by the guest, whose
 * VMM exits with code 0 and no signal) is recorded only if this runner saw the VM run: for a runner
 * that has just started, the desired state may be newer than the stop. While a migration is
 * unsettled the desired state cannot change, so the stop is always recorded.
 */
export function stoppedStep({ entry, host, exit, endedHere, ranHere }: StoppedVm): StoppedStep {
  // A move that has started here, whose VMM and session are gone, goes on by a cold boot only.
  const isDecided = entry.phase === 'owned'
    || (entry.phase === 'unsettled' && entry.lastStarted === entry.epoch);
  const isWanted = entry.owner === host && isDecided
    && entry.desired === 'running' && entry.lastStarted > 0;
  if (!isWanted) return 'leave';
  const isOnPurpose = endedHere || isGuestPowerOff(exit);
  if (!isOnPurpose) return 'start';
  return ranHere || entry.phase === 'unsettled' ? 'record' : 'leave';
}

/** Describes a VMM's exit for the ledger's record. */
export function exitText(exit: VmmExit | null): string {
  if (exit === null) return 'its VMM is gone, with its guard or its host';
  if (exit.toldBySignal !== undefined) {
    return `its VMM was told to end by signal ${exit.toldBySignal}`;
  }
  return exit.signal === null
    ? `its VMM ended with code ${exit.code}` : `its VMM was ended by signal ${exit.signal}`;
}

/** After this many starts in a row, each further one waits twice as long as the one before. */
const immediateStartCount = 5;
const firstDelayMs = 10_000;
const delayMsMax = 300_000;
/** A VM that needed no start for this long counts as healthy again. */
const resetMs = 600_000;

/** Backoff for the restarts of lost VMs, during one runner's lifetime. */
export class RestartBackoff {
  readonly #starts = new Map<VmName, { readonly count: number; readonly lastAtMs: number }>();

  /** Counts a start; false if it is too early for one. */
  take(vm: VmName, nowMs: number): boolean {
    const starts = this.#starts.get(vm) ?? { count: 0, lastAtMs: nowMs };
    const sinceMs = nowMs - starts.lastAtMs;
    const count = sinceMs < resetMs ? starts.count : 0;
    const delayMs = Math.min(delayMsMax, firstDelayMs * 2 ** (count - immediateStartCount));
    if (count >= immediateStartCount && sinceMs < delayMs) return false;
    this.#starts.set(vm, { count: count + 1, lastAtMs: nowMs });
    return true;
  }

  /** Resets the count when the VM leaves this host or is started explicitly. */
  forget(vm: VmName): void {
    this.#starts.delete(vm);
  }
}
