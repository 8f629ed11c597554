/**
 * Checks whether a single message can come from an honest member, given its link. Links use mutual
 * TLS and honest members relay only what they have verified, so a link's owner is responsible for
 * everything on it.
 */
import type { MemberId } from '../engine-driver.ts';
import {
  isMember, isRequest, isViewChange, proves, provesCheckpoint,
} from '../pbft/certificates.ts';
import { eraNumber, votersAt } from '../pbft/eras.ts';
import type { Group } from '../pbft/eras.ts';
import type { SignedStatement } from '../pbft/evidence.ts';
import type { PbftMessage } from '../pbft/messages.ts';
import { isNewView } from '../pbft/new-view.ts';
import type { Offence } from './offences.ts';

/** The receiver's own knowledge; messages beyond it cannot be judged. */
export interface Horizon extends Group {
  readonly view: number;
  /** Its last stable checkpoint. */
  readonly stable: number;
  readonly windowSize: number;
}

/** Kinds that members pass on for others. All else comes from its author or from a liar. */
const passedOn: ReadonlySet<PbftMessage['kind']> = new Set(['request', 'checkpoint', 'new-view']);

/** Checks the message's author. */
export function judgeAuthor(
  { from, message, words, isKnown }: {
    readonly from: MemberId; readonly message: PbftMessage; readonly words: SignedStatement;
    /** The signature was checked before. */
    readonly isKnown: boolean;
  },
  group: Group,
): Offence | null {
  const { member, text, signature } = words;
  const isOwn = member === from;
  const isPassedOn = passedOn.has(message.kind);
  if (!isMember(member, group.memberCount)) return 'sybil';
  if (!isKnown && !group.signatures.verifies(member, text, signature)) {
    if (isOwn) return 'invalid-signature';
    return isPassedOn ? 'tampering' : 'sybil';
  }
  return isOwn || isPassedOn ? null : 'replay';
}

/** True when the listener knows who the primary of the message's view is. */
export const isAuthorKnown = (message: PbftMessage, { eras, view }: Horizon): boolean =>
  (message.kind !== 'pre-prepare' && message.kind !== 'new-view')
    || eraNumber(message.view) <= eraNumber(eras?.at(-1)?.view ?? view);

/** True when a message that its author has signed holds or repeats something that is not so. */
export function isSpoilt(message: PbftMessage, horizon: Horizon): boolean {
  const { signatures, stable, windowSize } = horizon;
  const isNear = (sequence: number): boolean => sequence <= stable + windowSize;
  const isSameEra = (view: number): boolean => eraNumber(view) === eraNumber(horizon.view);
  switch (message.kind) {
    case 'pre-prepare': return message.request !== null && !isRequest(message.request, horizon);
    case 'view-change':
      // A spare member's counts for nothing, and does no harm.
      return isSameEra(message.view) && isNear(message.stable.sequence)
        && votersAt(message.stable.sequence + 1, horizon).includes(message.member)
        && !isViewChange(message, windowSize, horizon);
    case 'new-view':
      return isSameEra(message.view)
        && message.viewChanges.every((change) => isNear(change.stable.sequence))
        && !isNewView(message, windowSize, horizon);
    case 'decided':
      return isNear(message.certificate.sequence) && !proves(message, horizon);
    case 'state':
      return signatures.digest(message.snapshot) !== message.certificate.digest
        || (isNear(message.certificate.sequence)
          && !provesCheckpoint(message.certificate, horizon));
    default: return false;
  }
}
