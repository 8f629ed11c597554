/**
 * The operator's configuration: addresses of Temporal and the ledger, and the operator's
 * certificate.
 *
 * Search order: `--config FILE`, NOVACRON_CONFIG, ~/.config/novacron/config.json or config.yaml,
 * ~/.config/novacron/login/config.json (written by `login`), /etc/novacron/operator.json (written
 * by `init`), then the demo's `.novacron/lab/operator.json` in the working directory or in the
 * installation's own lab.
 */
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../contracts/failures.ts';
import {
  endpointField, ledgerField, pathField as path, tlsField,
} from '../contracts/input/fields.ts';
import { readConfigFile, readInputText } from '../lib/input-file.ts';
import { cacheDirectory, installationRoot, isCheckout } from '../lib/installation.ts';
import { describeCertificate } from '../lib/pki/certificates.ts';
import { openRevocationList } from '../lib/pki/revocation.ts';
import { temporalTarget } from './temporal/target.ts';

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
    /** Its base URL. */
    url: z.url({ protocol: /^https?$/, error: 'a URL, e.g. http://127.0.0.1:7480' }),
    /** An authority to trust for it, besides the public ones. */
    caPath: path.optional(),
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

const userDirectory = (environment: ConfigPlaces['environment']): string => join(
  environment['XDG_CONFIG_HOME'] ?? join(environment['HOME'] ?? '/', '.config'), 'novacron');

/** Its folder holds all files of a login, and nothing else. */
export const loginConfigPath = (environment: ConfigPlaces['environment']): string =>
  join(userDirectory(environment), 'login', 'config.json');

/** Returns the file named by flag or environment, else the first candidate that exists. */
export function findConfigPath(places: ConfigPlaces): string {
  const { flag, environment, workingDirectory } = places;
  const named = flag ?? environment['NOVACRON_CONFIG'];
  if (named !== undefined && named !== '') return resolve(workingDirectory, named);
  const own = userDirectory(environment);
  const candidates = [
    join(own, 'config.json'),
    join(own, 'config.yaml'),
    loginConfigPath(environment),
    '/etc/novacron/operator.json',
    join(workingDirectory, '.novacron', 'lab', 'operator.json'),
    join(isCheckout ? installationRoot : cacheDirectory, '.novacron', 'lab', 'operator.json'),
  ];
  const found = candidates.find((candidate) => existsSync(candidate));
  if (found !== undefined) return found;
  if (existsSync('/etc/novacron/host.json')) {
    throw new CodedError('input/invalid', 'no configuration: run `novacron login` on this host. It '
      + 'asks for a token: on the first machine, run `novacron token create NAME --role admin`');
  }
  throw new CodedError('input/invalid',
    'no configuration: run `novacron init` or `novacron login`, start the lab with `novacron demo`,'
    + ` write ${candidates[0]}, or name one with --config or NOVACRON_CONFIG`);
}

/** Temporal and the ledger would only close the connection, without a reason. */
function refuseEndedLogin({ tls: { certPath, caPath }, revokedPath: path }: OperatorConfig): void {
  const { serial, notAfterMs } = describeCertificate(readInputText(certPath));
  const how = notAfterMs < Date.now() ? 'has expired'
    : openRevocationList({ path, caPath }).isRevoked(serial) ? 'was revoked' : null;
  if (how === null) return;
  throw new CodedError('login/ended', `it ${how}`);
}

/** Reads the configuration; `input/invalid` names file and field. */
export function loadOperatorConfig(places: ConfigPlaces): OperatorConfig {
  const file = findConfigPath(places);
  const config = readConfigFile({ path: file, schema: operatorConfig });
  const { tls, revokedPath = join(dirname(tls.caPath), 'revoked.json') } = config;
  const cloudDir = config.cloudDir ?? join(dirname(file), 'clouds');
  const complete = { ...config, revokedPath, cloudDir };
  if (file === loginConfigPath(places.environment)) refuseEndedLogin(complete);
  return complete;
}
