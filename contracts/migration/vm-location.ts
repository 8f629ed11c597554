/** A VM's location and open migration, as workflows read them from the ledger. */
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

/** The state before a migration's first step, also after a workflow reset. */
export interface VmLocation {
  /** The sending host: the owner before Commit if this migration is committed. */
  readonly source: HostName;
  /** Epoch before the Commit of this migration. */
  readonly epoch: number;
  readonly desired: 'running' | 'stopped';
  /** The ledger's state of this migration id. */
  readonly own: 'none' | 'preparing' | 'unsettled' | 'committed' | 'aborted' | 'reverted';
  /** Open migration of that VM under another id, null when none. */
  readonly other: OpenMigration | null;
}

/** Where a failed migration left its VM, for reports. */
export const whereItRuns = (
  { source, runsOn }: Readonly<Record<'source' | 'runsOn', HostName | null>>,
): string => (runsOn !== null ? `runs on ${runsOn}`
  : source === null ? 'was not touched' : 'runs nowhere');
