/** Configuration of the embedded Temporal: `temporal.json`, which `novacron init` writes. */
import { z } from 'zod';

const port = z.int().min(1).max(65_535);
/** Temporal's services listen between 300 below and 6 above the frontend's port. */
const frontendPortRange = { min: 1_324, max: 32_761 };

export const embeddedConfig = z.strictObject({
  version: z.literal(1),
  /** Program of Temporal's CLI, whose development server then runs instead of the packaged one. */
  temporalPath: z.string().optional(),
  /** The SQLite file, unless `postgresql` is set. Generated files go beside it. */
  databasePath: z.string(),
  /** This machine's PostgreSQL. The server runs here only while that is the primary. */
  postgresql: z.strictObject({
    /** Folder of its socket. */
    socketDir: z.string(),
    /** Its port. */
    port,
    /** Port at which the other control machines reach the server. */
    relayPort: port,
    /** Folder of `control-machines.json`. */
    machineListDir: z.string(),
  }).optional(),
  /** Created if it is missing. */
  namespace: z.string(),
  /** Port of the frontend, on loopback. */
  port,
  /** Port of the UI, on loopback. */
  uiPort: port,
  /** Base URL of the codec endpoint that the UI asks, null for none. */
  codecEndpoint: z.url().nullable(),
  /** Settings of Temporal's dynamic configuration, each with its value. Read at the start. */
  dynamicConfig: z.record(z.string().regex(/^[\w.]{1,200}$/), z.unknown()).default({}),
  /** Level of NovaCron's own messages; Temporal logs only errors. */
  logLevel: z.enum(['debug', 'info', 'warn', 'error']).default('info'),
  /** Mutual TLS front; null where only processes of this machine's loopback connect. */
  front: z.strictObject({
    /** Listen address for Temporal's clients. */
    listen: z.strictObject({
      /** An address of this machine. */
      address: z.string(),
      /** TCP port. */
      port,
    }),
    /** A `temporal/NAME` certificate. */
    tls: z.strictObject({
      /** The certificate. */
      certPath: z.string(),
      /** Its private key. */
      keyPath: z.string(),
      /** The authority's certificate. */
      caPath: z.string(),
    }),
    /** The list of revoked certificates. */
    revokedPath: z.string(),
  }).nullable(),
}).refine((config) => config.temporalPath !== undefined
  || (config.port >= frontendPortRange.min && config.port <= frontendPortRange.max), {
  path: ['port'], message: `a port from ${frontendPortRange.min} to ${frontendPortRange.max}`,
}).refine((config) => config.temporalPath === undefined || config.postgresql === undefined,
  { path: ['temporalPath'], message: 'no value, because the development server uses SQLite' });
export type EmbeddedConfig = z.infer<typeof embeddedConfig>;
