/** The private file with which a service reaches PostgreSQL. */
import { z } from 'zod';
import { pathField } from '../../contracts/input/fields.ts';

export const databaseAccess = z.strictObject({
  /** Version of the file format. */
  version: z.literal(1).default(1),
  /** Addresses of the servers. The service uses whichever is the primary. */
  addresses: z.array(z.string().min(1).max(253)).min(1).max(16),
  /** Directory of `control-machines.json`, whose addresses replace `addresses` if it exists. */
  machineListDir: pathField.optional(),
  /** Port of every server. */
  port: z.int().min(1).max(65_535),
  /** Name of the database. */
  name: z.string().min(1),
  /** The user, who must own a schema of the same name. */
  user: z.string().min(1),
  /** The user's password. */
  password: z.string().min(1),
  /** The authority (PEM) of the servers' certificates, which must name their addresses. */
  caPem: z.string().min(1),
});
export type DatabaseAccess = z.infer<typeof databaseAccess>;
