/** How a ledger that may be old learns from its hosts; see docs/design/restored-ledger.md. */
import type { HostName, Incarnation, VmName } from '../identity.ts';
import type { VmEntry } from '../ownership.ts';
import type { VmSpec } from '../runner.ts';

/**
 * A place in the ledger's log. Each ledger process and each leader writes under a timeline of its
 * own, so a log that went back and grew again never has the positions that it lost.
 */
export interface LogPosition {
  /** 0 for what a ledger before 0.3.0 wrote. */
  readonly timeline: number;
  readonly index: number;
}

/** Signed by the ledger, so that a host cannot make it doubt itself. Both fields are base64. */
export interface SignedPosition extends LogPosition {
  readonly certificate: string;
  readonly signature: string;
}

export interface VmFiles {
  /** The epoch under which they last ran, if the host knows one. */
  readonly imageStamp: number | null;
  readonly incarnation: Incarnation | null;
  readonly createdAtMs: number;
  /** False also for a VM that its lease has paused. */
  readonly isRunning: boolean;
  /** Given only if the host has stored no entry. */
  readonly spec?: VmSpec | undefined;
}

/** What one host knows of one VM. */
export interface VmCopy {
  readonly vm: VmName;
  /** The last entry that it saw; of phase `absent` if it saw the VM deleted. */
  readonly seen: { readonly entry: VmEntry; readonly position: LogPosition } | null;
  readonly files: VmFiles | null;
}

/** `report`: send all copies first. `foreign`: the position is of another cluster's ledger. */
export type Greeting = 'current' | 'report' | 'foreign';

/** `noticed`: a host showed a position that the ledger does not have. */
export type RestoreCause = 'backup' | 'empty' | 'noticed';

/** An operator's decisions. */
export interface ReconcileRequest {
  readonly without: readonly HostName[];
  readonly keep: readonly { readonly vm: VmName; readonly host: string }[];
  readonly forget: readonly VmName[];
}

export interface HeldVm {
  readonly vm: VmName;
  /** Hosts whose report it waits for; empty if it waits for an operator. */
  readonly waitsFor: readonly string[];
  /** Why an operator must decide. */
  readonly conflict: string | null;
}

export interface RestoreView {
  /** The last restore; null if there never was one. */
  readonly restore: {
    readonly cause: RestoreCause; readonly sinceMs: number; readonly noticedBy: string | null;
  } | null;
  /** The ledger tells these hosts nothing until they report. */
  readonly awaitedHosts: readonly string[];
  readonly held: readonly HeldVm[];
}

/** Names in one request of an operator. */
export const reconcileNameCountMax = 1_000;
