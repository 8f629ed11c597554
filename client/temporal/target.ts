/** Apart from the connection, so that reading a configuration does not load Temporal's client. */
import { z } from 'zod';

/** The `temporal` section of a configuration file. */
export const temporalTarget = z.strictObject({
  /** host:port of the frontend, or of the TLS proxy in front of it. */
  address: z.string('address:port, e.g. 127.0.0.1:7233').regex(/^[^\s/]+:\d{1,5}$/),
  /** Temporal namespace. */
  namespace: z.string('a namespace, e.g. novacron').regex(/^[a-zA-Z0-9][a-zA-Z0-9._-]{0,99}$/),
  /** TLS settings. `{}` trusts the public roots. Null is plain text, for loopback only. */
  tls: z.strictObject({
    /** Client certificate for mutual TLS; omit it with an API key. */
    certPath: z.string().optional(),
    /** Private key of the client certificate. */
    keyPath: z.string().optional(),
    /** Authority of the server's certificate. Default: the public roots. */
    caPath: z.string().optional(),
    /** Name in the server's certificate. Default: the host part of `address`. */
    serverName: z.string().nullable().default(null),
  }).refine(({ certPath, keyPath }) => (certPath === undefined) === (keyPath === undefined),
    'both certPath and keyPath, or neither').nullable(),
  /** File with an API key, sent as a bearer token (Temporal Cloud). */
  apiKeyPath: z.string().optional(),
});
export type TemporalTarget = z.infer<typeof temporalTarget>;
