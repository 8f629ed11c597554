/**
 * One life of a member of the simulated ledger: the production group, core and rules on the
 * production Raft engine. Members are numbered from 1 in the group, places from 0 in the world.
 */
import { pino } from 'pino';
import { CodedError } from '../../../contracts/failures.ts';
import type { RunningMember, RunningMemberOptions } from '../../../runners/group/raft/loop.ts';
import type { RaftCommand, RaftReport } from '../../../runners/group/raft/member.ts';
import { RaftMember } from '../../../runners/group/raft/member.ts';
import type { MemberId } from '../../../runners/group/engine-driver.ts';
import type { LedgerCore } from '../../../runners/ledger/core.ts';
import type { LedgerGroup } from '../../../runners/ledger/ledger-group.ts';
import { toPlaces } from '../raft-place.ts';
import type {
  Answer, LedgerCommands, LedgerEngine, LedgerLife, LedgerMessage, Request,
} from './caller.ts';

/** Short, so that cuts and crashes of the simulated weather outlast leases. */
const leaseTtlMs = 2_000;
/** A few moves, so that members that were away get log snapshots. */
const compactEveryBytes = 40_000;
const logger = pino({ level: 'silent' });

/** The production code that a run drives. */
export interface LedgerCode {
  readonly LedgerCore: typeof LedgerCore;
  readonly LedgerGroup: typeof LedgerGroup;
}

export interface LedgerMemberOptions {
  readonly code: LedgerCode;
  readonly life: LedgerLife;
  readonly self: MemberId;
  readonly members: readonly MemberId[];
  readonly seed: number;
  readonly entries: readonly Buffer[];
  readonly onFailure: (error: unknown) => void;
}

export class LedgerMember implements LedgerEngine {
  /** Null while it does not believe that it decides. */
  core: LedgerCore | null = null;
  private readonly options: LedgerMemberOptions;
  private readonly raft: RaftMember;
  private group: RunningMemberOptions | null = null;

  constructor(options: LedgerMemberOptions) {
    const { code, life, self, members, seed, entries } = options;
    this.options = options;
    const place = { id: self + 1, group: 1, founders: members.map((member) => member + 1) };
    this.raft = new RaftMember({ ...place, seed, entries, keptEntryCount: 5 });
    const now = () => ({ wallMs: Math.floor(life.nowMs()), steadyMs: life.nowMs() });
    new code.LedgerGroup({
      ...place, now, logger, compactEveryBytes, isDiskFull: () => false,
      known: place.founders.map((id) => ({ id, name: `ledger-${id}`, address: '' })),
      loop: { join: (group) => this.join(group) },
      onLead: (log) => {
        this.core = new code.LedgerCore(log, { logger, now, leaseTtlMs });
      },
      onFollow: () => {
        this.core = null;
      },
    });
  }

  private join(group: RunningMemberOptions): RunningMember {
    this.group = group;
    const { raft } = this;
    return {
      base: raft.base, progress: () => raft.progress, give: (event) => this.give('submit', event) };
  }

  private give(what: string, event: (raft: RaftMember) => RaftCommand[]): void {
    this.options.life.give(what, () => toPlaces(event(this.raft)));
  }

  note(report: RaftReport): void {
    if (report.kind === 'written') this.give('durable', (raft) => raft.durable(report.number));
    else this.group?.onReport(report);
  }

  tick(): LedgerCommands {
    this.group?.onTick();
    return toPlaces(this.raft.tick());
  }

  receive(message: LedgerMessage, _nowMs: number, from: MemberId): LedgerCommands {
    if ('frame' in message) return toPlaces(this.raft.receive(message));
    if ('events' in message && this.core !== null) {
      this.answer(this.core, message, from).catch((error: unknown) => {
        const isReplaced = error instanceof CodedError && error.code === 'ownership/unreachable';
        if (!isReplaced) this.options.onFailure(error);
      });
    }
    return [];
  }

  private async answer(core: LedgerCore, request: Request, to: MemberId): Promise<void> {
    const isRead = request.kind === 'read';
    if (isRead) await core.confirm();
    const verdicts = isRead ? [] : await core.propose(request.events, request.proposer);
    const message: Answer = {
      kind: 'answer', request, verdicts, entries: core.listVms(), index: core.state.index };
    // As over a socket: an answer that the core gives too soon is not held back for the disk.
    this.options.life.give('reply', () => [{ kind: 'send', to, message, isEarly: true }]);
  }
}
