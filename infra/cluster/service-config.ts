/** Configuration files of authority.ts and renewal.ts. */
import { dirname, resolve } from 'node:path';
import { z } from 'zod';
import { clusterSettings, endpointAddress } from '../../lib/rpc/authority-wire.ts';

/** The folder of the file that `--config` names. */
export const configDir = (argv: readonly string[]): string =>
  dirname(resolve(argv[argv.indexOf('--config') + 1] ?? ''));

export const authorityConfig = z.strictObject({
  version: z.literal(1),
  /** Directory of the authority. */
  dir: z.string(),
  /** Listen address for enrolment and renewal. */
  listen: endpointAddress,
  /** Life of a joining host's certificate. Default: 90 days. */
  certificateLifeMs: z.number().optional(),
  /** Addresses that `novacron join` writes into a new host's configuration. */
  cluster: clusterSettings.nullable().default(null),
});

const certificateFiles = z.strictObject({
  /** Certificate chain (PEM). */
  certPath: z.string(),
  /** Its private key (PEM). */
  keyPath: z.string(),
});

export const renewalConfig = z.strictObject({
  version: z.literal(1),
  /** The authority's endpoint. */
  authority: endpointAddress,
  /** Certificates to renew in place; each is copied from the `tls` key of a process. */
  certificates: z.array(z.strictObject({
    /** The certificate, which a renewal replaces. */
    certPath: z.string(),
    /** Its private key, which stays the same. */
    keyPath: z.string(),
    /** The authority's certificate. */
    caPath: z.string(),
  })).min(1).max(100),
  /** Certificates that another program renews, for a service that may not read its files. */
  copies: z.array(z.strictObject({
    /** The files that are followed. */
    from: certificateFiles,
    /** Their copy, which keeps its owner. */
    to: certificateFiles,
  })).max(10).default([]),
});
