/**
 * One member of a PBFT group (Castro and Liskov 1999, the variant with signatures). Pure: events
 * and the time in, commands out. durable-entries.ts defines what survives a crash;
 * ../engine-driver.ts persists it before sending.
 */
import type { MemberId } from '../engine-driver.ts';
import { receiveCheckpointVote } from './checkpoints.ts';
import { receiveStatus, tellStatus } from './catch-up.ts';
import { apply } from './durable-entries.ts';
import { eraAt, firstEra } from './eras.ts';
import type { Group } from './eras.ts';
import { executeDecided, receiveDecided, receiveState } from './execution.ts';
import type { PbftSettings } from './limits.ts';
import { pbftLimits } from './limits.ts';
import type { CheckpointCertificate, Era, PbftMessage, Request, Signatures } from './messages.ts';
import { requestText } from './messages.ts';
import { proposePending, receivePrePrepare, receiveRequest } from './proposals.ts';
import type { DurableEntry, Member, PbftCommand, PbftState, Replicated } from './state.ts';
import { isEraAwaited, snapshotOf } from './state.ts';
import { judgePrimary, receiveNewView, receiveViewChange } from './view-change.ts';
import { receiveVote } from './votes.ts';

export interface PbftOptions {
  readonly self: MemberId;
  readonly settings: PbftSettings;
  readonly signatures: Signatures;
  /** In its first state; the durable entries bring it to where it was. */
  readonly replicated: Replicated;
  /** The entries on disk, in order; empty for a member that never ran. */
  readonly entries: readonly DurableEntry[];
}

/**
 * The caller supplies the monotonic time and executes the commands through `EngineDriver`. If a
 * call throws, the group's history or this code is broken: the member must stop, and its unsent
 * output is discarded.
 */
export class PbftMember {
  private readonly member: Member;

  constructor({ self, settings, signatures, replicated, entries }: PbftOptions) {
    const { memberCount, founderCount = memberCount, windowSize, checkpointEvery } = settings;
    if (!(pbftLimits.memberCounts as readonly number[]).includes(founderCount)) {
      throw new RangeError(`a group begins with ${pbftLimits.memberCounts.join(', ')} voters`);
    }
    if (memberCount < founderCount || memberCount > pbftLimits.memberCountMax) {
      throw new RangeError(`a group has at most ${pbftLimits.memberCountMax} members`);
    }
    if (windowSize < 2 * checkpointEvery) throw new RangeError('a window is two checkpoints long');
    const state = emptyState(self, firstEra(founderCount));
    this.member = {
      self, settings, signatures, replicated, state, commands: [], memberCount,
      get eras() { return state.succession.eras; },
    };
    const snapshot = snapshotOf(this.member);
    const certificate = { sequence: 0, digest: signatures.digest(snapshot), signatures: [] };
    state.stable = certificate;
    state.base = { certificate, snapshot };
    for (const entry of entries) apply(this.member, entry);
    state.usefulView = state.view;
    executeDecided(this.member);
    // All of it was said or written before the crash; a status asks for what it lacks.
    this.member.commands = [];
  }

  /** An operation of this member; `client` is one of its own, the number higher than its last. */
  submit({ client, number, operation }: Omit<Request, 'signature'>, nowMs: number): PbftCommand[] {
    const { signatures } = this.member;
    const signature = signatures.sign(requestText({ client, number, operation }));
    const request: Request = { client, number, operation, signature };
    return this.turn(() => receiveRequest(this.member, request, nowMs));
  }

  /** To be called every tenth of a second or so. */
  tick(nowMs: number): PbftCommand[] {
    return this.turn(() => {
      tellStatus(this.member, nowMs);
      judgePrimary(this.member, nowMs);
    });
  }

  /**
   * Takes a message that the caller has parsed (fields present, numbers whole and not negative).
   * Everything else is verified here.
   */
  receive(message: PbftMessage, nowMs: number): PbftCommand[] {
    return this.turn(() => this.judge(message, nowMs));
  }

  private judge(message: PbftMessage, nowMs: number): void {
    const { member } = this;
    switch (message.kind) {
      case 'request': return receiveRequest(member, message.request, nowMs);
      case 'pre-prepare': return receivePrePrepare(member, message);
      case 'vote': return receiveVote(member, message);
      case 'checkpoint': return receiveCheckpointVote(member, message);
      case 'view-change': return receiveViewChange(member, message, nowMs);
      case 'new-view': return receiveNewView(member, message, nowMs);
      case 'status': return receiveStatus(member, message);
      case 'decided': return receiveDecided(member, message);
      case 'state': return receiveState(member, message);
    }
  }

  /**
   * A window that has moved, a view that has begun, or other voters that are ordered may let the
   * primary propose what waits.
   */
  private turn(act: () => void): PbftCommand[] {
    const { state } = this.member;
    const { view, leaving, stable, electorate } = state;
    act();
    if (state.stable !== stable || state.view !== view || state.leaving !== leaving
      || state.electorate !== electorate) proposePending(this.member);
    const { commands } = this.member;
    this.member.commands = [];
    return commands;
  }

  get executed(): number {
    return this.member.state.executed;
  }

  get view(): number {
    return this.member.state.view;
  }

  /** The current voters. */
  get era(): Era {
    return eraAt(this.member.state.stable.sequence + 1, this.member);
  }

  /** Members proven Byzantine, as of `executed`. */
  get barred(): readonly MemberId[] {
    return this.member.state.electorate.barred;
  }

  /** Other voters are ordered, and have not begun yet: no second change can be ordered. */
  get isChanging(): boolean {
    return isEraAwaited(this.member);
  }

  /** The last checkpoint that a quorum has signed. */
  get stable(): CheckpointCertificate {
    return this.member.state.stable;
  }

  /** The data needed to check the group's certificates, as far as this member knows it. */
  get group(): Group {
    const { memberCount, signatures, state: { succession: { eras } } } = this.member;
    return { memberCount, signatures, eras };
  }

  /** Highest number of this client that is executed here; the report says when that is durable. */
  lastNumberOf(client: number): number {
    return this.member.state.lastNumbers[client] ?? 0;
  }
}

function emptyState(self: MemberId, era: Era): PbftState {
  const certificate = { sequence: 0, digest: '', signatures: [] };
  return {
    view: 0, leaving: null, opening: null, viewChanges: [], quorumLeftAtMs: null, usefulView: 0,
    stable: certificate, base: { certificate, snapshot: '' },
    succession: { eras: [era], certificates: [] }, electorate: { eras: [era], barred: [] },
    slots: new Map(), executed: 0, lastNumbers: [], snapshots: new Map(),
    checkpointVotes: new Map(), pending: [], nextSequence: 1, stall: null, statusAtMs: 0,
    asks: self,
  };
}
