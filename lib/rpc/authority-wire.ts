/**
 * Messages of the authority's endpoint. One TLS 1.3 connection carries one JSON frame each way.
 *
 *     enrol  join token and certificate request → certificate, CA certificate, revocation list
 *     join   the same, plus a host name         → the same, plus the cluster's settings
 *     renew  nothing; the TLS client certificate is the credential → certificate
 *     follow from a host: join token and its revocation list → the cluster's settings
 *     login  from the API server: name, public key and life → as for join
 *     logout from the API server: name → revocation list
 *     bundle from a core host: control token → its bundle, in frames that precede the response
 *     machines  nothing, as for renew → the list of control machines
 *     trust  from any holder: the stage of its roots → the authority's roots and parent chain
 *     authority  from another authority → its part in a rotation, and if asked the newest key
 */
import { z } from 'zod';
import { isFailureCode } from '../../contracts/failures.ts';
import { isHostName } from '../../contracts/identity.ts';
import { controlMachines } from '../../contracts/ledger/control-machines.ts';

export const endpointAddress = z.strictObject({
  /** IP address or DNS name. */
  address: z.string().max(253),
  /** Port number. */
  port: z.int().min(1).max(65_535),
});
export type EndpointAddress = z.infer<typeof endpointAddress>;

/** Addresses that a host needs to work in the cluster. */
export const clusterSettings = z.object({
  /** Temporal as hosts reach it. */
  temporal: z.object({
    /** host:port of the frontend, or of the TLS proxy in front of it. */
    address: z.string().max(300),
    /** Temporal namespace. */
    namespace: z.string().max(100),
  }),
  /** Address of the ownership ledger. */
  ledger: endpointAddress.extend({
    /** The other members of a replicated ledger. */
    others: z.array(endpointAddress).max(6).default([]),
  }),
  /** The first machine's VM bridge; a joining host uses its own bridge of that name. */
  vmBridge: z.string().max(15).optional(),
});
export type ClusterSettings = z.infer<typeof clusterSettings>;

/** Files in the authority's directory that every joining host gets, if they exist. */
export const sharedFileNames = ['payload-keys.json', 'temporal-ca.pem', 'temporal-client.pem',
  'temporal-client-key.pem', 'temporal-api-key'] as const;
export const sharedFiles = z.partialRecord(z.enum(sharedFileNames), z.string());
export type SharedFiles = z.infer<typeof sharedFiles>;

const version = z.literal(1);
export const tokenFields = {
  id: z.string().regex(/^[0-9a-f]{16}$/), secret: z.string().regex(/^[A-Za-z0-9_-]{43}$/),
};
export const hostNameField = z.string().refine(isHostName, 'a host name');
const enrolFields = { version, ...tokenFields, requestPem: z.string().max(8_192) };

export const authorityRequest = z.discriminatedUnion('kind', [
  z.strictObject({ ...enrolFields, kind: z.literal('enrol') }),
  z.strictObject({ ...enrolFields, kind: z.literal('join'), host: hostNameField }),
  z.strictObject({ version, kind: z.literal('renew') }),
  z.strictObject({ version, kind: z.literal('machines') }),
  z.strictObject({ version, kind: z.literal('trust'), stage: z.string().max(80) }),
  z.strictObject({ version, kind: z.literal('authority'), withKey: z.boolean() }),
  z.strictObject({ version, kind: z.literal('bundle'), ...tokenFields }),
  z.strictObject({ version, kind: z.literal('follow'), ...tokenFields, revoked: z.string() }),
  z.strictObject({
    version, kind: z.literal('login'), name: z.string().max(40), publicKey: z.string().max(1_024),
    validMs: z.number(),
  }),
  z.strictObject({ version, kind: z.literal('logout'), name: z.string().max(40) }),
]);
export type AuthorityRequest = z.infer<typeof authorityRequest>;

export const renewResponse = z.object({ version, certPem: z.string() });
export const enrolResponse = renewResponse.extend({ caPem: z.string(), revoked: z.string() });
export const machinesResponse = z.object({ version, controlMachines: controlMachines.optional() });
export const joinResponse = enrolResponse.extend(
  { ...machinesResponse.shape, cluster: clusterSettings, files: sharedFiles });
/** `chainPem` is that of the root that signs, or for another authority that of the newest. */
export const trustResponse =
  z.object({ version, caPem: z.string(), retiredPem: z.string(), chainPem: z.string() });
/** `problem` says why the newest root's key cannot sign. */
export const authorityState = trustResponse.extend(
  { ready: z.array(z.string()), keyText: z.string().optional(), problem: z.string().nullable() });
export type AuthorityState = z.infer<typeof authorityState>;
export const followResponse = z.object({ version, cluster: clusterSettings });
export const logoutResponse = z.object({ version, revoked: z.string() });
export const bundleBytesMax = 64 << 20;
/** In base64. */
export const bundlePart = z.object({ version, part: z.string() });
export const bundleResponse = z.object({ version, bytes: z.int() });
export const failureResponse = z.object({
  version, failure: z.object({ code: z.string().refine(isFailureCode), detail: z.string() }),
});
