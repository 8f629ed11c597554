/**
 * Quorums and certificates: pure checks that need only the members' public keys, so anyone can
 * repeat them offline.
 */
import type { MemberId } from '../engine-driver.ts';
import type { Group, Succession } from './eras.ts';
import { eraAt, eraNumber, succeededBy, votersAt } from './eras.ts';
import { pbftLimits } from './limits.ts';
import type { CheckpointCertificate, Proof, Request, SignedBy, ViewChange } from './messages.ts';
import {
  ballotText, checkpointText, requestDigest, requestText, viewChangeText,
} from './messages.ts';

/** Number of Byzantine voters that the group tolerates. */
export const faultyMax = (voterCount: number): number => Math.floor((voterCount - 1) / 3);

/** Number of initial voters in a group of this size; the rest are spares. */
export const founderCountOf = (memberCount: number): number =>
  pbftLimits.memberCounts.findLast((count) => count <= memberCount) ?? memberCount;

/**
 * Upper bound on members that may have been Byzantine so far: the tolerated voters, plus one per
 * spare, which may have replaced another. Among one more signatures than this, one is honest.
 */
export const liarCountMax = (memberCount: number): number => {
  const founderCount = founderCountOf(memberCount);
  return faultyMax(founderCount) + memberCount - founderCount;
};

/**
 * Any two quorums share an honest voter; the honest ones alone are one. 2f+1 of 3f+1, and more
 * where a change has left one or two voters above that.
 */
export const quorum = (voterCount: number): number =>
  Math.floor((voterCount + faultyMax(voterCount)) / 2) + 1;

export const memberOfClient = (client: number, memberCount: number): MemberId =>
  client % memberCount;

/** True for valid signatures of a quorum of different voters under the text. */
export function signedByQuorum(
  text: string, signed: readonly SignedBy[], voters: readonly MemberId[],
  { signatures }: Pick<Group, 'signatures'>,
): boolean {
  if (signed.length > voters.length) return false;
  const members = new Set<MemberId>();
  for (const { member, signature } of signed) {
    if (!voters.includes(member)) return false;
    if (!signatures.verifies(member, text, signature)) return false;
    members.add(member);
  }
  return members.size >= quorum(voters.length);
}

export const isMember = (member: MemberId, memberCount: number): boolean =>
  Number.isInteger(member) && member >= 0 && member < memberCount;

/** True when the certificate holds and is about this request. */
export const proves = ({ certificate, request }: Proof, group: Group): boolean =>
  certificate.digest === requestDigest(request, group.signatures)
  && signedByQuorum(ballotText(certificate), certificate.signatures,
    votersAt(certificate.sequence, group), group);

/** The state before the first request needs no signatures: every member has made it itself. */
export const provesCheckpoint = (certificate: CheckpointCertificate, group: Group): boolean =>
  certificate.sequence === 0
  || signedByQuorum(checkpointText(certificate), certificate.signatures,
    votersAt(certificate.sequence, group), group);

/**
 * Applies a chain of certificates, oldest first, each checked against the voters that the earlier
 * ones establish. A member that knows only the founders thus learns the current voters.
 */
export function provenSuccession(
  known: Succession, certificates: readonly CheckpointCertificate[],
  { memberCount, signatures }: Group,
): Succession {
  return certificates.slice(0, pbftLimits.eraCountMax).reduce((before, certificate) => {
    const next = succeededBy(before, certificate);
    const group = { memberCount, signatures, eras: before.eras };
    return next !== before && provesCheckpoint(certificate, group) ? next : before;
  }, known);
}

/** True for a request of a known client, within its limits, and signed by the client's member. */
export function isRequest(request: Request, { memberCount, signatures }: Group): boolean {
  const { client, number, operation, signature } = request;
  return Number.isInteger(client) && client >= 0
    && client < memberCount * pbftLimits.clientCountPerMember
    && Number.isSafeInteger(number) && number > 0
    && operation.length <= pbftLimits.operationLengthMax
    && signatures.verifies(memberOfClient(client, memberCount), requestText(request), signature);
}

/**
 * True when every part of a VIEW-CHANGE proves itself. One bad certificate spoils the whole: an
 * honest member has none, and if only that one were left out, a member relaying the VIEW-CHANGE
 * could spoil the certificate of a request that has been executed.
 */
export function isViewChange(change: ViewChange, windowSize: number, group: Group): boolean {
  const { member, view, stable, prepared, signature } = change;
  const era = eraAt(stable.sequence + 1, group);
  if (!era.voters.includes(member) || eraNumber(view) !== eraNumber(era.view)) return false;
  if (prepared.length > windowSize) return false;
  if (!group.signatures.verifies(member, viewChangeText(change), signature)) return false;
  let before = stable.sequence;
  for (const { certificate } of prepared) {
    const { phase, sequence } = certificate;
    if (phase !== 'prepare' || certificate.view >= view) return false;
    if (sequence <= before || sequence > stable.sequence + windowSize) return false;
    before = sequence;
  }
  return provesCheckpoint(stable, group) && prepared.every((proof) => proves(proof, group));
}
