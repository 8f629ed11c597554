/**
 * Computes the start of a new view from its VIEW-CHANGEs. Pure, so every member gets the same
 * result and the primary cannot choose it.
 */
import { isViewChange, quorum } from './certificates.ts';
import { eraOfView, primaryOf } from './eras.ts';
import type { Group } from './eras.ts';
import type { CheckpointCertificate, NewView, Request, ViewChange } from './messages.ts';
import { ballotText, newViewText, nullRequest, requestDigest } from './messages.ts';

export interface NewViewPlan {
  /** The highest stable checkpoint of the whole set: nothing at or below it is proposed again. */
  readonly stable: CheckpointCertificate;
  /** Requests for the sequences that follow `stable`, without a gap. */
  readonly requests: readonly (Request | null)[];
}

/**
 * Of each sequence the request with the certificate of the highest view is proposed again: if it
 * was executed anywhere, a quorum has prepared it, and one of them is honest and in any set. A gap
 * can't have been decided and becomes a null request.
 */
export function planNewView(viewChanges: readonly ViewChange[]): NewViewPlan {
  const stable = viewChanges.map((change) => change.stable)
    .reduce((highest, one) => (one.sequence > highest.sequence ? one : highest));
  const best = new Map<number, { readonly view: number; readonly request: Request | null }>();
  let last = stable.sequence;
  for (const { certificate: { view, sequence }, request } of viewChanges.flatMap(
    ({ prepared }) => prepared)) {
    if (sequence <= stable.sequence) continue;
    last = Math.max(last, sequence);
    const known = best.get(sequence);
    if (known === undefined || view > known.view) best.set(sequence, { view, request });
  }
  const requests = Array.from({ length: last - stable.sequence }, (_, index) =>
    best.get(stable.sequence + 1 + index)?.request ?? nullRequest);
  return { stable, requests };
}

export const quorumIn = (view: number, group: Group): number =>
  quorum(eraOfView(view, group).voters.length);

/** True when a quorum has left for the view and the primary proposes just what follows from it. */
export function isNewView(newView: NewView, windowSize: number, group: Group): boolean {
  const { signatures, memberCount } = group;
  const { view, viewChanges, votes, signature } = newView;
  const primary = primaryOf(view, group);
  if (viewChanges.length > memberCount || votes.length > windowSize) return false;
  if (!signatures.verifies(primary, newViewText(newView), signature)) return false;
  const members = new Set(viewChanges.map((change) => change.member));
  if (members.size !== viewChanges.length || members.size < quorumIn(view, group)) return false;
  const valid = viewChanges.every((change) =>
    change.view === view && isViewChange(change, windowSize, group));
  if (!valid) return false;
  const { stable, requests } = planNewView(viewChanges);
  return requests.length === votes.length && requests.every((request, index) =>
    signatures.verifies(primary, ballotText({
      phase: 'prepare', view, sequence: stable.sequence + 1 + index,
      digest: requestDigest(request, signatures),
    }), votes[index] ?? ''));
}
