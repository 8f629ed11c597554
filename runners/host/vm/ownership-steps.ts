/** What a host does with its copy of a VM, given the ledger's entry and the run state. Pure. */
import { isQuarantined } from '../../../contracts/cloud/ownership.ts';
import type { HostName, Incarnation } from '../../../contracts/identity.ts';
import { timing } from '../../../contracts/limits.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { VmRunState } from '../../../contracts/runner.ts';
import type { VmIdentity } from '../../hypervisor/vm-directory.ts';
import type { MigrationNote } from '../migration/ports.ts';
import { halfOfPostCopy, isUnstartedSource } from '../migration/post-copy.ts';

export interface LocalCopy {
  readonly entry: VmEntry;
  readonly host: HostName;
  readonly runState: VmRunState;
  /** This host's record of the migration. It counts only while the VM `isArriving`. */
  readonly note: MigrationNote | null;
  /** The VMM does not respond because its lease ended while it held a switchover's image. */
  readonly isFencedSource: boolean;
}

export type AdoptionStep =
  | 'leave' | 'retire' | 'keep-source-image' | 'start-arrival' | 'resume-arrival'
  | 'report-damage' | 'open-nics' | 'close-nics';

export type IdleStep =
  | 'leave' | 'retire' | 'start' | 'resume-arrival' | 'serve-pages' | 'resume-source'
  | 'abort' | 'revert';

/** The VM is committed to this host, and its migration has not settled. */
export const isArriving = (entry: VmEntry, host: HostName): boolean =>
  entry.phase === 'unsettled' && entry.owner === host;

const isDamaged = (note: MigrationNote | null): boolean =>
  note?.stage === 'damaged' && note.exactness != null;

/** The step for a copy that a runner finds when it starts. */
export function adoptionStep({ entry, host, runState, note }: LocalCopy): AdoptionStep {
  if (entry.owner !== host) {
    // The source's image may be the only one.
    if (entry.phase === 'unsettled' && entry.previous === host) return 'keep-source-image';
    // The migration's next attempt continues with what was received.
    const isPrepared = entry.phase === 'preparing' && entry.target === host
      && (runState === 'incoming' || entry.arrival !== undefined);
    return isPrepared ? 'leave' : 'retire';
  }
  if (entry.phase === 'unsettled') {
    if (entry.lastStarted < entry.epoch) {
      // Only the image for which this host signed Ready has all memory and the device state.
      const isReady = note?.side === 'target'
        && note.migration === entry.migration && note.epoch + 1 === entry.epoch;
      return isReady ? 'start-arrival' : 'leave';
    }
    if (isDamaged(note)) return 'report-damage';
    if (runState === 'paused') return 'resume-arrival';
  }
  if (runState !== 'running') return 'leave';
  return isQuarantined(entry) ? 'close-nics' : 'open-nics';
}

/** The step for a copy that no session attends. For one without a VMM see also `stoppedStep`. */
export function idleStep(copy: LocalCopy, wallMs: number): IdleStep {
  const { entry, host, runState, note } = copy;
  const isPaused = runState === 'paused';
  const isUnstarted = entry.lastStarted < entry.epoch;
  if (entry.phase === 'owned') {
    if (entry.owner !== host) return 'retire';
    // A VMM that its lease stopped does not respond, and the ledger has raised the epoch since.
    const isFenced = runState === 'failed' && isUnstarted;
    return entry.desired === 'running' && (isPaused || isFenced) ? 'start' : 'leave';
  }
  if (halfOfPostCopy(entry, host) === 'source') return 'serve-pages';
  const hasTimedOut = wallMs - entry.changedAtMs > timing.blackoutSelfDecisionMs;
  const isAbandoned = entry.migration !== null && hasTimedOut;
  // Only a revert gives a fenced source a new lease. Any other silent VMM would boot cold after it.
  const canResume = isPaused || copy.isFencedSource;
  if (isAbandoned && canResume && isUnstartedSource(entry, host)) return 'revert';
  if (!isPaused) return 'leave';
  // Its adoption has failed, or found the VMM silent. A post-copy needs its session first.
  const isWhole = isArriving(entry, host) && halfOfPostCopy(entry, host) === null;
  if (isWhole && !isUnstarted && !isDamaged(note)) return 'resume-arrival';
  if (!isAbandoned) return 'leave';
  if (entry.phase === 'preparing' && entry.owner === host) {
    // Without Quiesced no Commit is possible, so the source need not ask.
    return entry.quiesced === null ? 'resume-source' : 'abort';
  }
  return 'leave';
}

/**
 * Whether the local memory image is the one that ran last. The incarnation in the ledger decides,
 * stamped or not, because the stamp is written after the start. After a declined start the ledger
 * names none, and the stamp decides. Pure.
 */
export const isLastStarted = <Image extends Pick<VmIdentity, 'incarnation' | 'imageStamp'>>(
  image: Image, { startedBy, lastStarted }: Pick<VmEntry, 'startedBy' | 'lastStarted'>,
): image is Image & { readonly incarnation: Incarnation } =>
  image.incarnation !== null
    && (startedBy === null ? image.imageStamp === lastStarted : startedBy === image.incarnation);
