/** Configuration file of the Kubernetes controller. */
import { z } from 'zod';
import { pathField } from '../../contracts/input/fields.ts';

const server = z.strictObject({
  /** Base URL: https, or http on loopback. */
  url: z.url().regex(/^(https:\/\/|http:\/\/(localhost|127\.0\.0\.1)[:/])/,
    'an https URL, or http on loopback'),
  /** File with the bearer token. It is read for each request. */
  tokenPath: pathField,
  /** Authority of the server's certificate (PEM); null for the public authorities. */
  caPath: pathField.nullable().default(null),
});
export type Server = z.infer<typeof server>;

export const controllerConfig = z.strictObject({
  /** Version of the file format. */
  version: z.literal(1).default(1),
  /** The Kubernetes API server. */
  kubernetes: server,
  /** The namespace whose Migration resources are carried out. */
  namespace: z.string().regex(/^[a-z0-9-]{1,63}$/, 'the name of a namespace'),
  /** NovaCron's API server, with an operator's token. */
  api: server,
  /** Least severe level that is logged. */
  logLevel: z.enum(['trace', 'debug', 'info', 'warn', 'error', 'silent']).default('info'),
});
