/**
 * Pure planner of Raft membership changes. A new member is a learner until it has caught up, so
 * that no majority depends on an empty disk; a leader that is to leave transfers leadership first.
 */
import type { RaftMembers } from './member.ts';

export interface MembersNow extends RaftMembers {
  readonly leaving: readonly number[];
}

export type MembersStep =
  | { readonly kind: 'done' }
  | { readonly kind: 'wait' }
  | { readonly kind: 'transfer'; readonly to: number }
  | ({ readonly kind: 'change' } & RaftMembers);

const isSame = (some: readonly number[], others: readonly number[]): boolean =>
  some.length === others.length && some.every((id) => others.includes(id));

/** `caughtUp`: members that have every decided entry. `self` is the leader. */
export function nextStep({ now, wanted, caughtUp, self }: {
  readonly now: MembersNow; readonly wanted: readonly number[];
  readonly caughtUp: readonly number[]; readonly self: number;
}): MembersStep {
  const { voters, learners, leaving } = now;
  if (leaving.length > 0) return { kind: 'wait' };
  if (isSame(voters, wanted) && learners.length === 0) return { kind: 'done' };
  const newcomers = wanted.filter((id) => !voters.includes(id));
  if (!isSame(learners, newcomers)) return { kind: 'change', voters, learners: newcomers };
  if (!newcomers.every((id) => caughtUp.includes(id))) return { kind: 'wait' };
  if (wanted.includes(self)) return { kind: 'change', voters: wanted, learners: [] };
  const heir = voters.find((id) => wanted.includes(id) && caughtUp.includes(id));
  if (heir !== undefined) return { kind: 'transfer', to: heir };
  // Nobody stays: the newcomers get their votes beside the present voters first.
  return newcomers.length === 0 ? { kind: 'wait' }
    : { kind: 'change', voters: [...voters, ...newcomers], learners: [] };
}
