/** Configuration of front.ts (docs/operations/temporal.md shows one). */
import { z } from 'zod';
import { endpointField, ledgerField, pathField, tlsField } from '../../contracts/input/fields.ts';

/** Whether an IP address or name stays on this machine. */
export const isLoopbackHost = (host: string): boolean =>
  /^(127(\.\d{1,3}){3}|localhost|::1)$/.test(host);

/** Paths are absolute, or from the working directory. */
export const frontConfig = z.strictObject({
  version: z.literal(1).default(1),
  /** Listen address for Temporal's clients. */
  listen: endpointField,
  /** The frontend on this machine, with a certificate `temporal/NAME`. */
  behind: endpointField,
  /** True if that frontend has no TLS, which is allowed only on loopback. */
  behindIsPlain: z.boolean().default(false),
  /** A `temporal/NAME` certificate, presented to clients and to the frontend. */
  tls: tlsField,
  revokedPath: pathField,
  /** The ledger, from which new revocation lists are fetched. */
  ledger: ledgerField,
}).refine(({ behind, behindIsPlain }) => !behindIsPlain || isLoopbackHost(behind.address),
  { path: ['behindIsPlain'], message: 'false, unless behind is a loopback address' });
