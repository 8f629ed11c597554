/** The interface that makes the ledger's decisions final: one durable log, or a Raft group. */
import type { LedgerGroupView } from '../../contracts/ledger-group.ts';
import type { LedgerState, LogLine } from '../ownership/state.ts';

/** The members that replicate the log, and the operations that change them. */
export interface LogKeepers {
  view(): LedgerGroupView;
  /** Up to where the group's log is in the state, and the term in which this member leads. */
  place(): { readonly term: number; readonly index: number };
  /** Begins the change; repeated until it is there. Failure: input/invalid. */
  change(voters: readonly number[]): LedgerGroupView;
  /** Lets another voter decide; repeated until it does. Failure: input/invalid. */
  transfer(to: number): LedgerGroupView;
}

export interface DecisionLog {
  /** Absent where one process keeps it. */
  readonly keepers?: LogKeepers;
  /** The final state, which readers may see. */
  readonly state: LedgerState;
  /** Why the ledger must stop replying; null while it is healthy. */
  readonly failure: Error | null;
  readonly wantsCheckpoint: boolean;
  /**
   * Makes the lines final, all or none, and calls `apply`, which makes them part of `state`, in the
   * same moment. Throws `disk/full` when none of them is final and none will be; after any other
   * failure nobody knows, and the log is broken.
   */
  append(lines: readonly LogLine[], apply: () => void): Promise<void>;
  /**
   * Returns when `state` is known to hold all that was final before the call. Throws when another
   * member may decide by now; the log is broken then.
   */
  confirm(): Promise<void>;
  checkpoint(): Promise<void>;
  close(): Promise<void>;
}
