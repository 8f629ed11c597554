/**
 * Backup and restore of the ledger. A backup is one checkpoint with a manifest. It is made from the
 * files, also while the ledger runs, or by the ledger on an operator's request. It holds everything
 * acknowledged before it began, unless its manifest states otherwise.
 *
 * Restore is the only operation that can break single ownership, because later decisions are lost.
 * The operator therefore chooses a mode. `complete` (nothing was decided since) keeps every entry.
 * `rolled-back` raises every epoch beyond what any gate can hold, forbids every memory image, and
 * leaves all VMs stopped until an operator has checked where they run.
 */
import { readdir } from 'node:fs/promises';
import { siteEpochMax } from '../../../contracts/epoch.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { LedgerBackup, LedgerBackupManifest } from '../../../contracts/ledger-backup.ts';
import {
  assertEmptyFolder, readBackup, sha256Of, writeBackup,
} from '../../../client/ledger/backup.ts';
import { endMigration, isElsewhere, isGone } from '../../ownership/decision.ts';
import type { StoredState, VmRecord } from '../../ownership/state.ts';
import { checkpointName, loadLiveLog } from './durable-log.ts';
import { decodeCheckpoint, encodeCheckpoint } from './log-format.ts';
import { directoryStorage } from './log-storage.ts';
import type { LogStorage } from './log-storage.ts';

/** More epochs than a VM can have used since any backup: one a second for eleven days. */
export const rolledBackEpochStep = 1_000_000;

export type RestoreKind = 'complete' | 'rolled-back';

/** Reads a state from a directory, and initializes a directory with one. */
export interface LedgerForm {
  /** Whether `read` may miss the newest decisions. */
  readonly mayLack: boolean;
  read(storage: LogStorage): Promise<StoredState>;
  begin(storage: LogStorage, state: StoredState): Promise<void>;
}

/** Of a ledger that is alone. */
const plainForm: LedgerForm = {
  mayLack: false,
  read: async (storage) => (await loadLiveLog(storage)).state.store(),
  begin: (storage, state) =>
    storage.writeWhole(checkpointName(state.index), encodeCheckpoint(state)),
};

/** A backup with this state; `mayLack` as in its manifest. */
export function backupOf(
  state: StoredState, { nowMs, mayLack }: { readonly nowMs: number; readonly mayLack: boolean },
): LedgerBackup {
  const bytes = encodeCheckpoint(state);
  const manifest: LedgerBackupManifest = {
    version: 1, index: state.index, file: checkpointName(state.index), sha256: sha256Of(bytes),
    takenAtMs: nowMs, mayLack,
  };
  return { manifest, bytes };
}

/** Copies the ledger in `stateDir` into the empty directory `to`; the ledger may go on running. */
export async function backupLedger({ stateDir, to, nowMs, form = plainForm }: {
  readonly stateDir: string; readonly to: string; readonly nowMs: number;
  readonly form?: LedgerForm;
}): Promise<LedgerBackupManifest> {
  // Listing first: a mistyped state directory must not be made by the backup.
  await readdir(stateDir).catch((error: unknown) => {
    throw new CodedError('input/invalid', `${stateDir} can't be read`, error);
  });
  await assertEmptyFolder(to);
  const state = await form.read(await directoryStorage(stateDir));
  const backup = backupOf(state, { nowMs, mayLack: form.mayLack });
  await writeBackup(to, backup);
  return backup.manifest;
}

/** Makes a state directory from a backup; refuses one that is not empty. */
export async function restoreLedger({ from, stateDir, kind, nowMs, form = plainForm }: {
  readonly from: string; readonly stateDir: string; readonly kind: RestoreKind;
  readonly nowMs: number; readonly form?: LedgerForm;
}): Promise<LedgerBackupManifest> {
  const { manifest, bytes } = await readBackup(from);
  if (kind === 'complete' && manifest.mayLack) {
    throw new CodedError('input/invalid', `${from} is from one member of a group, which may not `
      + 'have heard of the last decisions: write --rolled-back');
  }
  const stored = decodeCheckpoint(Buffer.from(bytes));
  if ('problem' in stored) throw new CodedError('input/invalid', `${from}: ${stored.problem}`);
  await assertEmptyFolder(stateDir);
  const state = kind === 'complete' ? stored : rollBack(stored, nowMs);
  await form.begin(await directoryStorage(stateDir), state);
  return manifest;
}

/** A state that is safe although decisions after it are lost; see the head of this file. */
export function rollBack(stored: StoredState, nowMs: number): StoredState {
  // No line of the log has made the entries that come of this.
  const { provenance: _, ...kept } = stored;
  const ended = [...stored.ended];
  const vms = stored.vms.map((record): VmRecord => {
    const { entry, move } = record;
    const closed = move !== null && move.end === null
      ? endMigration(move, entry.phase === 'preparing' ? 'aborted'
        : entry.lastStarted === entry.epoch ? 'committed' : 'reverted')
      : null;
    if (closed !== null) ended.push(closed);
    const epoch = entry.epoch + rolledBackEpochStep;
    return {
      ...record,
      move: closed ?? move,
      origin: { kind: 'failover', fromEpoch: entry.epoch, incarnation: null },
      abortsAtEpoch: 0,
      entry: {
        ...entry, epoch,
        ...(entry.phase === 'absent' ? {} : { phase: 'owned', isRecalled: undefined }),
        ...(isGone(entry) ? { arrival: undefined } : { owner: entry.diskHolder }),
        // It may have left and come back since: only a new epoch of the site is above all of those.
        ...(entry.site === undefined ? {} : { site: { ...entry.site, epoch: siteEpochMax } }),
        previous: entry.owner, desired: isElsewhere(entry) ? 'running' : 'stopped',
        // No image carries a stamp just below the new epoch: only cold starts are left.
        lastStarted: epoch - 1, startedBefore: epoch - 1, startedBy: null,
        cause: 'restored from a backup that may be old', changedAtMs: nowMs,
      },
    };
  });
  return { ...kept, vms, ended, epochFloor: (stored.epochFloor ?? 0) + rolledBackEpochStep };
}
