/**
 * One revocation as the ledger stores it. Operators can write records but cannot revoke, so each is
 * signed by the authority.
 */
import { sign, verify, type KeyObject } from 'node:crypto';
import { z } from 'zod';

const revocationRecord = z.strictObject({
  serial: z.string(), identity: z.string(), reason: z.string(), atMs: z.number(),
  /** From then on the certificate is refused without a list. */
  keptUntilMs: z.number(), signature: z.string(),
});
export type RevocationRecord = z.infer<typeof revocationRecord>;
type Unsigned = Omit<RevocationRecord, 'signature'>;

const signedPart = ({ serial, identity, reason, atMs, keptUntilMs }: Unsigned): Buffer =>
  Buffer.from(JSON.stringify(['revocation', serial, identity, reason, atMs, keptUntilMs]));

export const signRevocation = (record: Unsigned, key: KeyObject): RevocationRecord =>
  ({ ...record, signature: sign('sha256', signedPart(record), key).toString('base64') });

/** Null unless the authority with this key signed it, for this serial. */
export function openRevocation(
  { name, value }: { readonly name: string; readonly value: unknown }, key: KeyObject,
): RevocationRecord | null {
  const { data } = revocationRecord.safeParse(value);
  return data?.serial === name
    && verify('sha256', signedPart(data), key, Buffer.from(data.signature, 'base64')) ? data : null;
}
