/**
 * What members have signed for good, and what quorums have settled; finds who contradicts either.
 * Each member's words push out its own older ones only, so that nobody can make others forget.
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

  /** True for words that are remembered as they are: they were checked before. */
  knows({ member, text, signature }: SignedStatement): boolean {
    const known = this.answers[member]?.get(questionOf(text) ?? '');
    return known?.text === text && known.signature === signature;
  }

  /** Remembers words whose signature holds; answers what they prove against their author. */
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

  /** A quorum has signed this; answers what it proves against those who had signed otherwise. */
  settle(against: Evidence['against']): Evidence[] {
    const question = questionOf(against.text) ?? '';
    this.settled.set(question, against);
    return this.answers.flatMap((answers) => {
      const words = answers.get(question);
      return words === undefined || words.text === against.text ? [] : [{ ...words, against }];
    });
  }

  /** All answers to the question of this text when they differ; else none. */
  dispute(text: string, except: (member: MemberId) => boolean): readonly SignedStatement[] {
    const question = questionOf(text) ?? '';
    const all = this.answers.flatMap((answers) => answers.get(question) ?? [])
      .filter(({ member }) => !except(member));
    return all.some((words) => words.text !== text) ? all : [];
  }
}
