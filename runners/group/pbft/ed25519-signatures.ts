/**
 * Production `Signatures`: Ed25519 with the sites' certificate keys, and SHA-256. Each signature
 * covers the group's name, so it is invalid in any other group.
 */
import type { KeyObject } from 'node:crypto';
import { createHash, sign, verify } from 'node:crypto';
import { Recent } from '../defence/recent.ts';
import type { SignatureChecks, Signatures } from './messages.ts';

export interface GroupKeys {
  readonly group: string;
  /** Public keys by member. */
  readonly members: readonly KeyObject[];
}

const bytesOf = (group: string, text: string): Buffer =>
  Buffer.from(`novacron pbft 1 ${JSON.stringify(group)} ${text}`);

/** Signature checks for a caller that is not a member. */
export const ed25519Checks = ({ group, members }: GroupKeys): SignatureChecks => ({
  verifies: (member, text, signature) => {
    const key = members[member];
    const bytes = Buffer.from(signature, 'base64');
    return key !== undefined && bytes.length === 64
      && verify(null, bytesOf(group, text), key, bytes);
  },
  digest: (text) => createHash('sha256').update(text).digest('hex'),
});

/** Size of the cache of verified signatures; the engine and the detector both check each one. */
const goodCountMax = 4_096;
const rememberedLengthMax = 1_024;

function remembering({ verifies, digest }: SignatureChecks): SignatureChecks {
  const good = new Recent<string>(goodCountMax);
  return {
    digest,
    verifies: (member, text, signature) => {
      const name = `${member} ${signature}`;
      if (good.get(name) === text) return true;
      const isGood = verifies(member, text, signature);
      if (isGood && text.length <= rememberedLengthMax) good.set(name, text);
      return isGood;
    },
  };
}

export const ed25519Signatures = (
  { privateKey, ...keys }: GroupKeys & { readonly privateKey: KeyObject },
): Signatures => ({
  ...remembering(ed25519Checks(keys)),
  sign: (text) => sign(null, bytesOf(keys.group, text), privateKey).toString('base64'),
});
