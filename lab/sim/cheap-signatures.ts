/**
 * Signatures for simulations: a keyed 53-bit hash, some hundred times faster than Ed25519. Nobody
 * in a simulation computes another's key, which is all that keeps them honest.
 */
import type { MemberId } from '../../runners/group/engine-driver.ts';
import type { Signatures } from '../../runners/group/pbft/messages.ts';

/** cyrb53 by bryc (public domain): two 32-bit multiplicative hashes, mixed at the end. */
export function cheapHash(text: string, seed = 0): number {
  let high = 0xdeadbeef ^ seed;
  let low = 0x41c6ce57 ^ seed;
  for (let at = 0; at < text.length; at += 1) {
    const code = text.charCodeAt(at);
    high = Math.imul(high ^ code, 2654435761);
    low = Math.imul(low ^ code, 1597334677);
  }
  high = Math.imul(high ^ (high >>> 16), 2246822507) ^ Math.imul(low ^ (low >>> 13), 3266489909);
  low = Math.imul(low ^ (low >>> 16), 2246822507) ^ Math.imul(high ^ (high >>> 13), 3266489909);
  return 4294967296 * (2097151 & low) + (high >>> 0);
}

const keyOf = (member: MemberId): number => Math.imul(member + 1, 0x2545f491);

export const cheapSignatures = (self: MemberId): Signatures => ({
  sign: (text) => cheapHash(text, keyOf(self)).toString(36),
  verifies: (member, text, signature) =>
    signature === cheapHash(text, keyOf(member)).toString(36),
  digest: (text) => cheapHash(text).toString(36),
});
