/**
 * Backup and restore of the ledger. A backup is one checkpoint with a manifest. It is made from the
 * files, also while the ledger runs, or by the ledger on an operator's request. It holds everything
 * acknowledged before it began, unless its manifest states otherwise.
 *
 * A restore may lose later decisions, so the operator chooses a mode. `complete` (nothing was
 * decided since) keeps every entry. `rolled-back` holds every VM until its hosts report.
 */
import { readdir } from 'node:fs/promises';
import { CodedError } from '../../../contracts/failures.ts';
import type { LedgerBackup, LedgerBackupManifest } from '../../../contracts/ledger-backup.ts';
import {
  assertEmptyFolder, readBackup, sha256Of, writeBackup,
} from '../../../client/ledger/backup.ts';
import { controlMachinesRecord } from '../../../contracts/ledger/control-machines.ts';
import type { RestoreCause } from '../../../contracts/ledger/restore.ts';
import { giveToDirectoryOwner } from '../../../lib/directory-owner.ts';
import { fence } from '../../ownership/restore/events.ts';
import { timelineAfter } from '../../ownership/restore/history.ts';
import { LedgerState, type StoredState } from '../../ownership/state.ts';
import { checkpointName, loadLiveLog } from './durable-log.ts';
import { decodeCheckpoint, encodeCheckpoint } from './log-format.ts';
import { directoryStorage } from './log-storage.ts';
import type { LogStorage } from './log-storage.ts';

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

/** A ledger that is restored alone must not send its clients to the machines of its past. */
const withoutControlMachines = (state: StoredState): StoredState => ({
  ...state,
  ...state.records && {
    records: state.records.filter(({ of }) => of !== controlMachinesRecord.of) },
});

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
  await form.begin(await directoryStorage(stateDir),
    form === plainForm ? withoutControlMachines(state) : state);
  await giveToDirectoryOwner(stateDir);
  return manifest;
}

/** Makes a state directory with a ledger that takes its VMs from the hosts that join it. */
export async function restoreEmptyLedger({ stateDir, nowMs, form = plainForm }: {
  readonly stateDir: string; readonly nowMs: number; readonly form?: LedgerForm;
}): Promise<void> {
  await assertEmptyFolder(stateDir);
  const state = rollBack(new LedgerState(0).store(), nowMs, 'empty');
  await form.begin(await directoryStorage(stateDir), state);
  await giveToDirectoryOwner(stateDir);
}

/** A state that is safe although decisions after it are lost. */
export function rollBack(
  stored: StoredState, nowMs: number, cause: RestoreCause = 'backup',
): StoredState {
  const state = LedgerState.restore(stored, 0);
  const timeline = timelineAfter(state.history.timeline, nowMs);
  const begin = { cause, sinceMs: nowMs, noticedBy: null, timeline };
  state.applyHistory({ timeline, restore: { begin } });
  // Tombstones too: the name may have been at another site since.
  for (const [name, record] of state.vms) {
    if (record.entry.site === undefined) continue;
    const { vm, ended } = fence(record, nowMs);
    state.vms.set(name, vm);
    if (ended !== null) state.endedMoves.set(ended.migration, ended);
    state.provenance.delete(name);
    state.history.held.delete(name);
  }
  return state.store();
}
