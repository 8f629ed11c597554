/**
 * One member of a Raft group: the pure engine of native/raft behind the interface of
 * ../engine-driver.ts. `Shell` makes its entries durable; pass the number of each `written` report
 * to `durable` as soon as it is reported.
 */
import { guarded, loadAddon } from '../../data-plane/addon.ts';
import type { Addon } from '../../data-plane/addon.ts';
import type { Command } from '../engine-driver.ts';

/** Time between two ticks, ms: a leader shows itself every tick, and is missed after 10 to 20. */
export const tickEveryMs = 100;

export interface RaftOptions {
  /** Its number in the group, from 1; a machine that lost its disk comes back under a new one. */
  readonly id: number;
  /** Frames of other groups are not read. */
  readonly group: number;
  /** The first voters, the same for each of them; empty for a member that joins later. */
  readonly founders: readonly number[];
  /** Spreads the moments at which members campaign. */
  readonly seed: number;
  /**
   * Entries kept below a snapshot: a member that lags by less receives them instead of the state.
   */
  readonly keptEntryCount: number;
  /** The entries on disk, in order; empty for a member that never ran. */
  readonly entries: readonly Buffer[];
}

/** A frame for another member; `kind` is for people. */
export interface RaftMessage {
  readonly kind: string;
  readonly frame: Buffer;
}

/** A group's membership. While members are `leaving`, decisions need their majority too. */
export interface RaftMembers {
  readonly voters: readonly number[];
  readonly learners: readonly number[];
}

/** How far a member is, as the leader knows. */
export interface RaftProgress {
  readonly id: number;
  /** Decided entries that it is not known to have. */
  readonly behind: number;
  /** It has answered within the last second. */
  readonly isHeard: boolean;
}

export type RaftReport =
  /** To be given back to `durable`. */
  | { readonly kind: 'written'; readonly number: number }
  /** Decided for ever, in order of index; empty `data` is of the group's own making. */
  | { readonly kind: 'applied'; readonly index: number; readonly term: number;
    readonly data: Buffer }
  /** It lagged too far: this state takes the place of all that was applied. */
  | { readonly kind: 'restored'; readonly index: number; readonly state: Buffer }
  /** A new member needs the current state: pass it to `compact`. */
  | { readonly kind: 'state-wanted' }
  /** The membership as of this index; reported on every change. */
  | ({ readonly kind: 'members'; readonly index: number; readonly leaving: readonly number[] }
    & RaftMembers)
  /**
   * `leader` is 0 when none is known. `isSettled`: this member leads and has applied all that was
   * decided before; only then is its state good for decisions and reads.
   */
  | { readonly kind: 'role'; readonly term: number; readonly leader: number;
    readonly isSettled: boolean }
  /**
   * A proposal's position in the leader's log: decided if an entry of this term is applied there,
   * lost if one of another term is.
   */
  | { readonly kind: 'accepted'; readonly number: number; readonly index: number;
    readonly term: number }
  /** All that was decided before this read was asked for is applied here. */
  | { readonly kind: 'readable'; readonly number: number }
  /** A proposal, read or change that this member can't take now. */
  | { readonly kind: 'refused'; readonly number: number };

export type RaftCommand = Command<RaftMessage, Buffer, RaftReport>;

/** An event that throws has found the member's history broken: the member must end. */
export class RaftMember {
  private readonly native: Addon.NativeRaft;

  constructor({ entries, founders, ...options }: RaftOptions) {
    const { NativeRaft } = loadAddon();
    this.native = guarded(() =>
      NativeRaft.open({ ...options, founders: [...founders] }, [...entries]));
  }

  /** The state with which it begins, and the index of its last entry; empty for a first start. */
  get base(): { readonly index: number; readonly state: Buffer } {
    return this.native.base;
  }

  /** Of all members while this one leads; empty otherwise. */
  get progress(): readonly RaftProgress[] {
    return this.native.progress;
  }

  /** To be called every `tickEveryMs`. */
  tick(): RaftCommand[] {
    return guarded(() => this.native.tick());
  }

  receive({ frame }: Pick<RaftMessage, 'frame'>): RaftCommand[] {
    return guarded(() => this.native.receive(frame));
  }

  durable(number: number): RaftCommand[] {
    return guarded(() => this.native.durable(number));
  }

  /** Puts `data` before the group; `number` comes back with `accepted` or `refused`. */
  propose(number: number, data: Buffer): RaftCommand[] {
    return guarded(() => this.native.propose(number, data));
  }

  /** `number` comes back with `readable` or `refused`, or never when this member stops leading. */
  read(number: number): RaftCommand[] {
    return guarded(() => this.native.read(number));
  }

  /**
   * Changes the membership by joint consensus; the leader must remain a voter. Reported like a
   * proposal.
   */
  changeMembers(number: number, { voters, learners }: RaftMembers): RaftCommand[] {
    return guarded(() => this.native.changeMembers(number, [...voters], [...learners]));
  }

  /** As leader: lets another voter lead. */
  transfer(to: number): RaftCommand[] {
    return guarded(() => this.native.transfer(to));
  }

  /** Puts the state after the entry at `index`, which was applied, in the place of older ones. */
  compact(index: number, state: Buffer): RaftCommand[] {
    return guarded(() => this.native.compact(index, state));
  }
}
