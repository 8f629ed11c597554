/** What a way of lying consists of. Liars have their own key and no other. */
import type { MemberId } from '../../../runners/group/engine-driver.ts';
import type { PbftSettings } from '../../../runners/group/pbft/limits.ts';
import type { PbftMessage, Signatures } from '../../../runners/group/pbft/messages.ts';
import type { Random } from '../random.ts';

export interface Words {
  readonly to: MemberId;
  readonly message: PbftMessage;
  /** Said so much later; absent: at once. */
  readonly afterMs?: number;
}

/** What a liar knows when it lies. */
export interface LiarView {
  readonly self: MemberId;
  readonly settings: PbftSettings;
  readonly signatures: Signatures;
  readonly random: Random;
  /** The last messages that it has heard and said, oldest first. */
  readonly heard: readonly PbftMessage[];
  readonly view: number;
  readonly executed: number;
  /** What liars hand each other behind everybody's back. */
  readonly handedOver: PbftMessage[];
}

/** Beneath each liar an honest member goes on; these change what comes out of it. */
export interface Strategy {
  readonly name: string;
  /** What is said in the place of these words; absent: the words themselves. */
  readonly distort?: (words: Words, liar: LiarView) => readonly Words[];
  /** What is said unasked, now and then. */
  readonly invent?: (liar: LiarView) => readonly PbftMessage[];
}

export const signaturesNeeded = ({ settings }: LiarView): number =>
  2 * Math.floor((settings.memberCount - 1) / 3) + 1;
