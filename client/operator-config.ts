/**
 * The operator's configuration: addresses of Temporal and the ledger, and the operator's
 * certificate.
 *
 * Search order: `--config FILE`, NOVACRON_CONFIG, ~/.config/novacron/config.json or config.yaml,
 * /etc/novacron/operator.json (written by `init`), then the demo's `.novacron/lab/operator.json` in
 * the working directory or in the installation's own lab.
 */
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../contracts/failures.ts';
import {
  endpointField, ledgerField, pathField as path, tlsField,
} from '../contracts/input/fields.ts';
import { readConfigFile } from '../lib/input-file.ts';
import { cacheDirectory, installationRoot, isCheckout } from '../lib/installation.ts';
import { temporalTarget } from './temporal/connection.ts';

export const operatorConfig = z.strictObject({
  /** Version of the file format. */
  version: z.literal(1).default(1),
  /** Connection to Temporal. */
  temporal: temporalTarget.extend({
    /** Base URL of Temporal's UI, for links; null where there is none. */
    uiUrl: z.url({ protocol: /^https?$/, error: 'a URL, e.g. http://192.0.2.11:8233' })
      .nullable().default(null),
  }),
  /** Keys that encrypt workflow payloads; null (lab only) leaves them unencrypted. */
  payloadKeysPath: path.nullable(),
  /** Address of the ownership ledger. */
  ledger: ledgerField,
  /** This site in the group of sites; used only by `novacron site status`. */
  site: z.strictObject({
    /** Addresses of this site's replicas. */
    voices: z.array(endpointField).min(1).max(9),
  }).optional(),
  /** The operator's identity for mutual TLS. */
  tls: tlsField,
  /** The list of revoked certificates. Default: revoked.json beside `tls.caPath`. */
  revokedPath: path.optional(),
  /** Folder of the certificate authority; only where this machine holds it. */
  certificatesDir: path.optional(),
  /** The authority's endpoint, for `novacron status`, `join-token` and `cert renew`. */
  authority: endpointField.optional(),
  /** The API server, which keeps tokens and the audit log. */
  api: z.strictObject({
    /** Its base URL. An authority for https is added with NODE_EXTRA_CA_CERTS. */
    url: z.url({ protocol: /^https?$/, error: 'a URL, e.g. http://127.0.0.1:7480' }),
  }).optional(),
  /** Folder of the cloud worker's settings and prices. Default: clouds beside this file. */
  cloudDir: path.optional(),
  /** Hosts whose runner is on this machine, by name. */
  hosts: z.record(z.string(), z.looseObject({
    /** The runner's local socket, for `vm console`. */
    localSocket: path.optional(),
    /** The host's `imageDirectories`. `vm create --image` copies other files into the first. */
    imageDirectories: z.array(path).max(16).optional(),
  })).default({}),
});
export type OperatorConfig = z.infer<typeof operatorConfig>
  & { readonly revokedPath: string; readonly cloudDir: string };

/** Inputs of the search for a configuration file. */
export interface ConfigPlaces {
  readonly flag: string | null;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly workingDirectory: string;
}

/** Returns the file named by flag or environment, else the first candidate that exists. */
export function findConfigPath(places: ConfigPlaces): string {
  const { flag, environment, workingDirectory } = places;
  const named = flag ?? environment['NOVACRON_CONFIG'];
  if (named !== undefined && named !== '') return resolve(workingDirectory, named);
  const home = environment['XDG_CONFIG_HOME'] ?? join(environment['HOME'] ?? '/', '.config');
  const candidates = [
    join(home, 'novacron', 'config.json'),
    join(home, 'novacron', 'config.yaml'),
    '/etc/novacron/operator.json',
    join(workingDirectory, '.novacron', 'lab', 'operator.json'),
    join(isCheckout ? installationRoot : cacheDirectory, '.novacron', 'lab', 'operator.json'),
  ];
  const found = candidates.find((candidate) => existsSync(candidate));
  if (found !== undefined) return found;
  throw new CodedError('input/invalid',
    'no configuration: run `novacron init`, start the lab with `novacron demo`, write '
    + `${candidates[0]}, or name one with --config or NOVACRON_CONFIG`);
}

/** Reads the configuration; `input/invalid` names file and field. */
export function loadOperatorConfig(places: ConfigPlaces): OperatorConfig {
  const file = findConfigPath(places);
  const config = readConfigFile({ path: file, schema: operatorConfig });
  const { tls, revokedPath = join(dirname(tls.caPath), 'revoked.json') } = config;
  return { ...config, revokedPath, cloudDir: config.cloudDir ?? join(dirname(file), 'clouds') };
}
