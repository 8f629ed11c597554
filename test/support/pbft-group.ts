/** A PBFT group in one process on a network that does what the test says. */
import { cheapSignatures } from '../../lab/sim/cheap-signatures.ts';
import { Tally } from '../../lab/sim/tally.ts';
import { PbftMember } from '../../runners/group/pbft/engine.ts';
import type { PbftSettings } from '../../runners/group/pbft/limits.ts';
import { defaultPbftSettings } from '../../runners/group/pbft/limits.ts';
import type { PbftMessage, Signatures } from '../../runners/group/pbft/messages.ts';
import type { DurableEntry, PbftCommand, PbftReport } from '../../runners/group/pbft/state.ts';
import type { Exchange } from '../../runners/group/pbft/voter-changes.ts';
import { agreementText, operationOf } from '../../runners/group/pbft/voter-changes.ts';

export const signed = (member: number, text: string) =>
  ({ member, signature: cheapSignatures(member).sign(text) });

/** A change of the voters as an operation, with the agreement of these members. */
export const agreed = (exchange: Exchange, signers = [0, 1, 2], after = 0): string => operationOf({
  kind: 'agreed', ...exchange,
  signatures: signers.map((member) => signed(member, agreementText({ after }, exchange))),
});

export interface Letter {
  readonly from: number;
  readonly to: number;
  readonly message: PbftMessage;
}

export class PbftGroup {
  readonly members: PbftMember[];
  readonly disks: DurableEntry[][];
  readonly reports: { readonly member: number; readonly report: PbftReport }[] = [];
  /** All letters that were ever sent. */
  readonly letters: Letter[] = [];
  nowMs = 0;
  private readonly settings: PbftSettings;
  private readonly signaturesOf: (member: number) => Signatures;
  private underway: Letter[] = [];

  /** Four vote at the beginning; the spare members are there from then on. */
  constructor(signaturesOf: (member: number) => Signatures, spareCount = 0) {
    this.signaturesOf = signaturesOf;
    this.settings = {
      ...defaultPbftSettings, checkpointEvery: 4, windowSize: 8, founderCount: 4,
      memberCount: 4 + spareCount,
    };
    this.disks = Array.from({ length: 4 + spareCount }, () => []);
    this.members = this.disks.map((_, self) => this.make(self));
  }

  private make(self: number): PbftMember {
    return new PbftMember({
      self, settings: this.settings, signatures: this.signaturesOf(self), replicated: new Tally(),
      entries: this.disks[self] ?? [],
    });
  }

  /** It fell, and comes back with what was durable. */
  restart(member: number): void {
    this.members[member] = this.make(member);
  }

  obey(from: number, commands: readonly PbftCommand[]): void {
    for (const command of commands) {
      if (command.kind === 'persist') this.disks[from]!.push(command.entry);
      else if (command.kind === 'compact') this.disks[from] = [...command.entries];
      else if (command.kind === 'report') this.reports.push({ member: from, report: command.report });
      else {
        const letter = { from, to: command.to, message: command.message };
        this.letters.push(letter);
        this.underway.push(letter);
      }
    }
  }

  give(to: number, message: PbftMessage): readonly PbftCommand[] {
    const commands = this.members[to]!.receive(message, this.nowMs);
    this.obey(to, commands);
    return commands;
  }

  /** Lets all letters arrive, and those that answer them; what `lost` picks is lost. */
  settle(lost: (letter: Letter) => boolean = () => false): void {
    for (let letter = this.underway.shift(); letter !== undefined; letter = this.underway.shift()) {
      if (!lost(letter)) this.give(letter.to, letter.message);
    }
  }

  submit(member: number, number: number, operation = `${member}:${number}`): void {
    this.obey(member, this.members[member]!.submit({ client: member, number, operation }, this.nowMs));
  }

  /** Time passes for all; what they say of it arrives, but for what is lost. */
  wait(ms: number, lost?: (letter: Letter) => boolean): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs;) {
      this.nowMs += 100;
      for (const [self, member] of this.members.entries()) this.obey(self, member.tick(this.nowMs));
      this.settle(lost);
    }
  }

  /** What a member has told to be executed, in order. */
  executedBy(member: number): (string | null)[] {
    return this.reports.flatMap(({ member: of, report }) =>
      (of === member && report.kind === 'executed' ? [report.request?.operation ?? null] : []));
  }

  reportsOf<K extends PbftReport['kind']>(kind: K): Extract<PbftReport, { readonly kind: K }>[] {
    return this.reports.flatMap(({ report }) =>
      (report.kind === kind ? [report as Extract<PbftReport, { readonly kind: K }>] : []));
  }
}
