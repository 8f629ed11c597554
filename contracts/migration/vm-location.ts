/** What the ledger says of a VM to whoever moves it, or ends a move that nobody drives. */
import type { RemoteTarget } from './remote-target.ts';
import type { HostName, MigrationId, VmName } from '../identity.ts';

/** A migration that the ledger holds open, as the control worker sees it. */
export interface OpenMigration {
  readonly migration: MigrationId;
  readonly vm: VmName;
  readonly source: HostName;
  readonly target: HostName;
  readonly far?: RemoteTarget;
  /** Epoch of the entry: the source's while preparing, the target's once committed. */
  readonly epoch: number;
  /** Committed, and the target has recorded its start: only forward. */
  readonly started: boolean;
  /** A workflow of that id is running and will end it. */
  readonly driven: boolean;
}

/** What a move finds before its first step, also when it is begun again after a reset. */
export interface VmLocation {
  /** Who sends; the owner before the Commit where this migration is committed. */
  readonly source: HostName;
  /** Epoch before the Commit of this migration. */
  readonly epoch: number;
  readonly desired: 'running' | 'stopped';
  /** What the ledger already knows about this very migration. */
  readonly own: 'none' | 'preparing' | 'unsettled' | 'committed' | 'aborted' | 'reverted';
  /** Open migration of that VM under another id, null when none. */
  readonly other: OpenMigration | null;
}

/** What a failed move says of its VM. One that never found its source knows nothing of it. */
export const whereItRuns = (
  { source, runsOn }: Readonly<Record<'source' | 'runsOn', HostName | null>>,
): string => (runsOn !== null ? `runs on ${runsOn}`
  : source === null ? 'was not touched' : 'runs nowhere');
