/** Configuration of front.ts (docs/operations/temporal.md shows one). */
import { z } from 'zod';

const endpoint = z.strictObject({ address: z.string(), port: z.int().min(1).max(65_535) });
/** Paths are absolute, or from the working directory. */
export const frontConfig = z.strictObject({
  version: z.literal(1),
  listen: endpoint,
  /** The frontend on this machine, with a certificate `temporal/NAME`. */
  behind: endpoint,
  /** `temporal/NAME`, for both sides. */
  tls: z.strictObject({ certPath: z.string(), keyPath: z.string(), caPath: z.string() }),
  revokedPath: z.string(),
  ledger: endpoint.extend({ others: z.array(endpoint).max(6).default([]) }),
});
