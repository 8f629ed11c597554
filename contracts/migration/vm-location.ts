/** A VM's location and open migration, as workflows read them from the ledger. */
import type { RemoteTarget } from './remote-target.ts';
import type { FailureReport } from '../failures.ts';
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
  /** The migration is, or will be, of a stopped VM. Only in reply to `mayBeOffline`. */
  readonly offline?: true;
  /** The ledger's state of this migration id. */
  readonly own: 'none' | 'preparing' | 'unsettled' | 'committed' | 'aborted' | 'reverted';
  /** Open migration of that VM under another id, null when none. */
  readonly other: OpenMigration | null;
}

type VmState = Readonly<Partial<Record<'offline' | 'wasRebooted', true>>>;

/** Describes the VM of an outcome on `host`, for reports. */
export const stateOn = ({ offline, wasRebooted }: VmState, host: string): string =>
  (wasRebooted === true ? `was rebooted on ${host}, and lost what was only in memory`
    : `${offline === true ? 'is stopped' : 'runs'} on ${host}`);

/** Where a failed migration left its VM, for reports. */
export const whereItRuns = (
  { source, runsOn, failure, ...outcome }: Readonly<Record<'source' | 'runsOn', HostName | null>>
    & VmState & { readonly failure: FailureReport },
): string => {
  if (failure.code === 'vm/at-other-site') return 'is at another site';
  const host = outcome.wasRebooted === true ? source : runsOn;
  if (host !== null) return stateOn(outcome, host);
  return source === null ? 'was not touched' : 'runs nowhere';
};
