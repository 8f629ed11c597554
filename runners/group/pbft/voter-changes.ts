/**
 * Voter changes, ordered like any other operation. Each carries its own authority: a quorum's
 * signatures, or evidence that a voter is Byzantine. All members judge it alike from the ordered
 * state and the keys, so no single member can remove another.
 */
import { z } from 'zod';
import type { MemberId } from '../engine-driver.ts';
import { signedByQuorum } from './certificates.ts';
import { eraNumber, viewsPerEra } from './eras.ts';
import type { Evidence } from './evidence.ts';
import { convictedBy } from './evidence.ts';
import { pbftLimits } from './limits.ts';
import type { Era, SignedBy } from './messages.ts';
import type { Member } from './state.ts';
import { report } from './state.ts';

/** One voter goes, one comes, or both. */
export interface Exchange {
  readonly remove: MemberId | null;
  readonly add: MemberId | null;
}

export type VoterChange =
  /** Signed by a quorum of the voters, each for `agreementText`. */
  | ({ readonly kind: 'agreed'; readonly signatures: readonly SignedBy[] } & Exchange)
  /** Removes a voter that is proven to lie; a spare member takes its place. */
  | { readonly kind: 'quarantine'; readonly evidence: Evidence };

const prefix = 'voters ';
const member = z.int().min(0).max(pbftLimits.memberCountMax - 1);
const signedBy = z.object({ member, signature: z.string() });
const voterChange: z.ZodType<VoterChange> = z.discriminatedUnion('kind', [
  z.object({
    kind: z.literal('agreed'), remove: member.nullable(), add: member.nullable(),
    signatures: z.array(signedBy),
  }),
  z.object({
    kind: z.literal('quarantine'),
    evidence: z.object({
      member, text: z.string(), signature: z.string(),
      against: z.object({ text: z.string(), signatures: z.array(signedBy) }),
    }),
  }),
]);

/** The text that a member signs to agree; valid only for the next change after this era. */
export const agreementText = ({ after }: Pick<Era, 'after'>, { remove, add }: Exchange): string =>
  `voters after ${after}: ${remove ?? '-'} goes, ${add ?? '-'} comes`;

/** To be submitted like any operation. */
export const operationOf = (change: VoterChange): string => prefix + JSON.stringify(change);

/** Operations of the replicated state never begin like these. */
export const isVoterChange = (operation: string): boolean => operation.startsWith(prefix);

const refused = (why: string): string => `refused: ${why}`;

/** Result of a quarantine request with invalid evidence, which is a false accusation. */
export const falselyAccused = refused('the evidence proves nothing');

/** Executes a voter change; returns `ordered` or the reason for refusal. */
export function changeVoters(of: Member, operation: string): string {
  const { state } = of;
  const change = parse(operation);
  const present = state.electorate.eras.at(-1);
  if (change === null || present === undefined) return refused('it is no change of voters');
  if (present.after >= state.executed) return refused('another change is on its way');
  const exchange = change.kind === 'agreed'
    ? agreedExchange(of, change, present) : quarantineBy(of, change.evidence, present);
  if (typeof exchange === 'string') return exchange;
  if (change.kind === 'quarantine') bar(of, change.evidence.member);
  const voters = present.voters.filter((one) => one !== exchange.remove)
    .concat(exchange.add ?? []).toSorted((a, b) => a - b);
  if (voters.length < pbftLimits.voterCountMin) return refused('too few voters would be left');
  const view = present.view + viewsPerEra;
  if (eraNumber(view) > pbftLimits.eraCountMax) return refused('the voters changed too often');
  const era = { after: firstEnd(of), view, voters };
  const { eras, barred } = state.electorate;
  // Whom a quorum takes in again is forgiven.
  state.electorate = { eras: [...eras, era], barred: barred.filter((one) => one !== exchange.add) };
  report(of, { kind: 'voters-changed', era });
  return 'ordered';
}

/** The group knows it for a liar from here on, also where it has to keep its vote. */
function bar(of: Member, member: MemberId): void {
  const { electorate } = of.state;
  if (electorate.barred.includes(member)) return;
  of.state.electorate = { ...electorate, barred: [...electorate.barred, member] };
  report(of, { kind: 'convicted', member });
}

function parse(operation: string): VoterChange | null {
  try {
    return voterChange.safeParse(JSON.parse(operation.slice(prefix.length))).data ?? null;
  } catch {
    return null;
  }
}

const isSpare = ({ memberCount }: Member, { voters }: Era, member: MemberId): boolean =>
  member < memberCount && !voters.includes(member);

function agreedExchange(
  of: Member, change: Extract<VoterChange, { readonly kind: 'agreed' }>, present: Era,
): Exchange | string {
  const { remove, add, signatures } = change;
  if (remove === null && add === null) return refused('nobody goes and nobody comes');
  if (remove !== null && !present.voters.includes(remove)) return refused(`${remove} has no vote`);
  if (add !== null && !isSpare(of, present, add)) return refused(`${add} is no spare member`);
  const isAgreed = signedByQuorum(
    agreementText(present, change), signatures, present.voters, of);
  return isAgreed ? { remove, add } : refused('no quorum has agreed');
}

/** A spare member takes the place of the one that is convicted, if there is one. */
function quarantineBy(of: Member, evidence: Evidence, present: Era): Exchange | string {
  const { state: { electorate }, signatures, memberCount } = of;
  const remove = convictedBy(evidence, { memberCount, signatures, eras: electorate.eras });
  if (remove === null) return falselyAccused;
  if (!present.voters.includes(remove)) return refused(`${remove} has no vote`);
  const spares = Array.from({ length: memberCount }, (_, member) => member)
    .filter((member) => isSpare(of, present, member) && !electorate.barred.includes(member));
  return { remove, add: spares[0] ?? null };
}

/**
 * The first end of a checkpoint at which everybody who votes further on must know of the change:
 * the checkpoint after it lies within the window of all that is proposed there.
 */
function firstEnd({ state, settings: { checkpointEvery, windowSize } }: Member): number {
  const checkpoints = Math.ceil(state.executed / checkpointEvery)
    + Math.ceil(windowSize / checkpointEvery) - 1;
  return checkpoints * checkpointEvery;
}
