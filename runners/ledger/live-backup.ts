/** A backup by the running ledger, made without holding up its thread. */
import { subtle } from 'node:crypto';
import type { LedgerBackup } from '../../contracts/ledger-backup.ts';
import { encodeCheckpointInTurns } from '../group/ledger-log/checkpoint-slices.ts';
import { checkpointName } from '../group/ledger-log/durable-log.ts';
import type { StoredState } from '../ownership/state.ts';

export async function liveBackupOf(state: StoredState, takenAtMs: number): Promise<LedgerBackup> {
  const bytes = await encodeCheckpointInTurns(state);
  const sha256 = Buffer.from(await subtle.digest('SHA-256', bytes)).toString('hex');
  const { index } = state;
  return {
    bytes,
    manifest: { version: 1, index, file: checkpointName(index), sha256, takenAtMs, mayLack: false },
  };
}
