/**
 * One machine of a simulated Raft group: the engine and the state that it replicates, as a runner
 * would hold them. Members are numbered from 1 in the group, places from 0 in the world.
 */
import type { RaftCommand, RaftMembers, RaftMessage, RaftReport } from
  '../../runners/group/raft/member.ts';
import { RaftMember } from '../../runners/group/raft/member.ts';
import type { MemberId } from '../../runners/group/engine-driver.ts';
import type { SimulatedEngine } from './world.ts';
import { Tally } from './tally.ts';

export interface RaftPlaceOptions {
  readonly self: MemberId;
  readonly founders: readonly MemberId[];
  readonly seed: number;
  readonly entries: readonly Buffer[];
  /** Entries between two compactions of the log, and below each of them that stay. */
  readonly compactEvery: number;
  readonly keptEntryCount: number;
  /** Sees all that the engine wants done, and may spoil it. */
  readonly pass: (commands: RaftCommand[]) => RaftCommand[];
}

/** Commands of an engine, with messages addressed as the world knows its members. */
export const toPlaces = (commands: readonly RaftCommand[]): RaftCommand[] => commands.map(
  (command) => (command.kind === 'send' ? { ...command, to: command.to - 1 } : command));

export class RaftPlace implements SimulatedEngine<RaftMessage, Buffer, RaftReport> {
  readonly base: number;
  applied: number;
  role = { term: 0, leader: 0, isSettled: false };
  members: RaftMembers & { readonly leaving: readonly number[] }
    = { voters: [], learners: [], leaving: [] };
  private readonly raft: RaftMember;
  private readonly options: RaftPlaceOptions;
  private readonly tally = new Tally();
  private compacted: number;

  constructor(options: RaftPlaceOptions) {
    const { self, founders, seed, entries, keptEntryCount } = options;
    this.options = options;
    this.raft = new RaftMember({
      id: self + 1, group: 1, founders: founders.map((member) => member + 1), seed, entries,
      keptEntryCount,
    });
    const { index, state } = this.raft.base;
    this.tally.restore(state.toString());
    this.base = index;
    this.applied = index;
    this.compacted = index;
  }

  private turn(commands: RaftCommand[]): RaftCommand[] {
    return toPlaces(this.options.pass(commands));
  }

  get state(): string {
    return this.tally.snapshot();
  }

  get leads(): boolean {
    return this.role.leader === this.options.self + 1;
  }

  receive(message: RaftMessage): RaftCommand[] {
    return this.turn(this.raft.receive(message));
  }

  tick(): RaftCommand[] {
    const commands = this.raft.tick();
    if (this.applied - this.compacted < this.options.compactEvery) return this.turn(commands);
    this.compacted = this.applied;
    return this.turn([
      ...commands, ...this.raft.compact(this.applied, Buffer.from(this.tally.snapshot()))]);
  }

  durable(number: number): RaftCommand[] {
    return this.turn(this.raft.durable(number));
  }

  propose(number: number, data: string): RaftCommand[] {
    return this.turn(this.raft.propose(number, Buffer.from(data)));
  }

  read(number: number): RaftCommand[] {
    return this.turn(this.raft.read(number));
  }

  changeMembers(
    number: number,
    { voters, learners }: Readonly<Record<'voters' | 'learners', readonly MemberId[]>>,
  ): RaftCommand[] {
    const ids = (members: readonly MemberId[]): number[] => members.map((member) => member + 1);
    return this.turn(this.raft.changeMembers(number, {
      voters: ids(voters), learners: ids(learners) }));
  }

  transfer(to: MemberId): RaftCommand[] {
    return this.turn(this.raft.transfer(to + 1));
  }

  /** Takes over what the engine tells into the state. */
  note(report: RaftReport): void {
    if (report.kind === 'applied') {
      const { data, index: sequence } = report;
      if (data.length > 0) this.tally.execute(data.toString(), { sequence });
      this.applied = report.index;
    } else if (report.kind === 'restored') {
      this.tally.restore(report.state.toString());
      this.applied = report.index;
      this.compacted = report.index;
    } else if (report.kind === 'role') this.role = report;
    else if (report.kind === 'members') this.members = report;
    // At the next tick.
    else if (report.kind === 'state-wanted') this.compacted = -Infinity;
  }
}
