/**
 * Stores members' binding statements and quorums' decisions, and detects contradictions. A member's
 * statements evict only its own older ones, so it cannot flush evidence against others.
 */
import type { MemberId } from '../engine-driver.ts';
import type { Evidence, SignedStatement } from '../pbft/evidence.ts';
import { questionOf } from '../pbft/evidence.ts';
import { Recent } from './recent.ts';

/** Answers kept of each member: several windows of two phases. */
const answerCountMax = 1_024;

export class Testimony {
  private readonly answers: Recent<SignedStatement>[];
  private readonly settled = new Recent<Evidence['against']>(answerCountMax);

  constructor(memberCount: number) {
    this.answers = Array.from({ length: memberCount }, () => new Recent(answerCountMax));
  }

  /** True for a statement that is stored, and so already verified. */
  knows({ member, text, signature }: SignedStatement): boolean {
    const known = this.answers[member]?.get(questionOf(text) ?? '');
    return known?.text === text && known.signature === signature;
  }

  /** Stores a verified statement; returns any evidence against its author. */
  note(words: SignedStatement): Evidence | null {
    const { member, text } = words;
    const question = questionOf(text);
    const answers = this.answers[member];
    if (question === null || answers === undefined) return null;
    const before = answers.get(question);
    if (before === undefined) answers.set(question, words);
    else if (before.text !== text) {
      const { signature } = before;
      return { ...words, against: { text: before.text, signatures: [{ member, signature }] } };
    }
    const settled = this.settled.get(question);
    return settled !== undefined && settled.text !== text ? { ...words, against: settled } : null;
  }

  /** Stores a quorum's decision; returns evidence against members that signed otherwise. */
  settle(against: Evidence['against']): Evidence[] {
    const question = questionOf(against.text) ?? '';
    this.settled.set(question, against);
    return this.answers.flatMap((answers) => {
      const words = answers.get(question);
      return words === undefined || words.text === against.text ? [] : [{ ...words, against }];
    });
  }

  /** Returns all statements on this text's question if they conflict; otherwise none. */
  dispute(text: string, except: (member: MemberId) => boolean): readonly SignedStatement[] {
    const question = questionOf(text) ?? '';
    const all = this.answers.flatMap((answers) => answers.get(question) ?? [])
      .filter(({ member }) => !except(member));
    return all.some((words) => words.text !== text) ? all : [];
  }
}
