/** Configuration of front.ts (docs/operations/temporal.md shows one). */
import { z } from 'zod';

const endpoint = z.strictObject({
  /** IP address or DNS name. */
  address: z.string(),
  /** Port number. */
  port: z.int().min(1).max(65_535),
});

/** Whether an IP address or name stays on this machine. */
export const isLoopbackHost = (host: string): boolean =>
  /^(127(\.\d{1,3}){3}|localhost|::1)$/.test(host);

/** Paths are absolute, or from the working directory. */
export const frontConfig = z.strictObject({
  version: z.literal(1),
  /** Listen address for Temporal's clients. */
  listen: endpoint,
  /** The frontend on this machine, with a certificate `temporal/NAME`. */
  behind: endpoint,
  /** True if that frontend has no TLS, which is allowed only on loopback. */
  behindIsPlain: z.boolean().default(false),
  /** A `temporal/NAME` certificate, presented to clients and to the frontend. */
  tls: z.strictObject({ certPath: z.string(), keyPath: z.string(), caPath: z.string() }),
  revokedPath: z.string(),
  /** The ledger, from which new revocation lists are fetched. */
  ledger: endpoint.extend({ others: z.array(endpoint).max(6).default([]) }),
}).refine(({ behind, behindIsPlain }) => !behindIsPlain || isLoopbackHost(behind.address),
  { path: ['behindIsPlain'], message: 'allowed only with a loopback address in behind' });
