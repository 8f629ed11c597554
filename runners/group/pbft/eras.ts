/**
 * Eras: the voter set of each range of sequences. The member list is fixed; a change of voters is
 * ordered like any request. It takes effect after a checkpoint far enough ahead for all its voters
 * to know of it: checkpoint certificates name the next voters.
 */
import type { MemberId } from '../engine-driver.ts';
import type { CheckpointCertificate, Era, SignatureChecks } from './messages.ts';

/** More than a year of nothing but view changes. */
export const viewsPerEra = 1_000_000;
export const eraNumber = (view: number): number => Math.floor(view / viewsPerEra);

export const firstEra = (founderCount: number): Era => ({
  after: 0, view: 0, voters: Array.from({ length: founderCount }, (_, member) => member),
});

export const eraAt = (sequence: number, { eras, memberCount }: Group): Era =>
  eras?.findLast(({ after }) => after < sequence) ?? eras?.[0] ?? firstEra(memberCount);

export const eraOfView = (view: number, { eras, memberCount }: Group): Era =>
  eras?.findLast((era) => era.view <= view) ?? firstEra(memberCount);

export const votersAt = (sequence: number, group: Group): readonly MemberId[] =>
  eraAt(sequence, group).voters;

export const primaryOf = (view: number, group: Group): MemberId => {
  const { voters } = eraOfView(view, group);
  return voters[view % voters.length] ?? 0;
};

/** The known voter sets and the certificates that prove them. */
export interface Succession {
  /** From the founders' on. */
  readonly eras: readonly Era[];
  readonly certificates: readonly CheckpointCertificate[];
}

/** Adds the eras of a verified certificate. */
export function succeededBy(known: Succession, certificate: CheckpointCertificate): Succession {
  const lastAfter = known.eras.at(-1)?.after ?? -1;
  const news = certificate.eras?.filter(({ after }) => after > lastAfter) ?? [];
  return news.length === 0 ? known : {
    eras: [...known.eras, ...news], certificates: [...known.certificates, certificate] };
}

/** The facts about a group that the checks need. */
export interface Group {
  readonly memberCount: number;
  readonly signatures: SignatureChecks;
  /** Voter sets in order, oldest first; absent: all members always vote. */
  readonly eras?: readonly Era[];
}
