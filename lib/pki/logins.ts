/**
 * Certificates of `novacron login`: an operator's, but short-lived and never renewed. The API
 * server decides who gets one, and the authority's endpoint signs and revokes them for it alone.
 */
import { createPublicKey } from 'node:crypto';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import type { Identity } from '../../contracts/identity.ts';
import { controlMachines } from '../../contracts/ledger/control-machines.ts';
import { clusterSettings, endpointAddress } from '../rpc/authority-wire.ts';

export const apiIdentity: Identity = { role: 'operator', name: 'api' };
export const loginLifeMs = { min: 30_000, max: 7 * 86_400_000 } as const;

/** The API's response to a login. */
export const loginGrant = z.object({
  name: z.string(), user: z.string(), expiresAtMs: z.int(), certPem: z.string(), caPem: z.string(),
  revoked: z.string().describe('The revocation list'),
  cluster: clusterSettings, authority: endpointAddress, uiUrl: z.string().nullable(),
  files: z.record(z.string(), z.string()).describe('Payload keys and Temporal credentials'),
  controlMachines: controlMachines.optional(),
});
export type LoginGrant = z.infer<typeof loginGrant>;

/** `id` has eight hex digits. The user's name shows in the audit log, as far as it fits. */
export function loginName(id: string, user: string): string {
  const name = user.replace(/^\w+:/, '').toLowerCase().replace(/[^a-z0-9]+/g, '-');
  return `login-${id}-${name.replace(/^-/, '') || 'user'}`.slice(0, 40).replace(/-$/, '');
}

export const isLogin = ({ role, name }: Identity): boolean =>
  role === 'operator' && /^login-[0-9a-f]{8}-/.test(name);

/** The DER of a P-256 public key. Failure: input/invalid. */
export function loginKey(pem: string): Buffer {
  try {
    const key = createPublicKey(pem);
    if (key.asymmetricKeyDetails?.namedCurve !== 'prime256v1') throw new Error('another type');
    return key.export({ type: 'spki', format: 'der' });
  } catch (error) {
    throw new CodedError('input/invalid', 'publicKey is not a P-256 public key in PEM', error);
  }
}
