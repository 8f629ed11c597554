/** Has the honest voters of a simulated group agree, now and then, on who votes next. */
import { faultyMax } from '../../runners/group/pbft/certificates.ts';
import { pbftLimits } from '../../runners/group/pbft/limits.ts';
import type { Era } from '../../runners/group/pbft/messages.ts';
import type { Exchange } from '../../runners/group/pbft/voter-changes.ts';
import { agreementText, operationOf } from '../../runners/group/pbft/voter-changes.ts';
import type { MemberId } from '../../runners/group/engine-driver.ts';
import { cheapSignatures } from './cheap-signatures.ts';
import type { Random } from './random.ts';

export interface Members {
  readonly memberCount: number;
  readonly isHonest: (member: MemberId) => boolean;
}

/** Any exchange that leaves no more liars with a vote than the group bears; null: not this time. */
export function pickExchange(
  random: Random, { voters }: Era, { memberCount, isHonest }: Members,
): Exchange | null {
  const all = Array.from({ length: memberCount }, (_, member) => member);
  const remove = random.pick([null, ...voters]);
  const add = random.pick([null, ...all.filter((member) => !voters.includes(member))]);
  if (remove === null && add === null) return null;
  const next = [...voters.filter((member) => member !== remove), ...(add === null ? [] : [add])];
  const liarCount = next.filter((member) => !isHonest(member)).length;
  const isSafe = next.length >= pbftLimits.voterCountMin && liarCount <= faultyMax(next.length);
  return isSafe ? { remove, add } : null;
}

export function agreedChange(era: Era, exchange: Exchange, { isHonest }: Members): string {
  const signatures = era.voters.filter(isHonest).map((member) => ({
    member, signature: cheapSignatures(member).sign(agreementText(era, exchange)) }));
  return operationOf({ kind: 'agreed', ...exchange, signatures });
}
