/**
 * The operator's configuration: addresses of Temporal and the ledger, and the operator's
 * certificate.
 *
 * Search order: `--config FILE`, NOVACRON_CONFIG, ~/.config/novacron/config.json,
 * /etc/novacron/operator.json (written by `init`), then the demo's `.novacron/lab/operator.json` in
 * the working directory or in the installation's own lab.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../contracts/failures.ts';
import { limits } from '../contracts/limits.ts';
import { cacheDirectory, installationRoot, isCheckout } from '../lib/installation.ts';
import { temporalTarget } from './temporal/connection.ts';

const path = z.string().min(1).max(limits.pathLengthMax);

const ledgerPlace = z.strictObject({
  address: z.string().max(253), port: z.int().min(1).max(65_535),
});

export const operatorConfig = z.strictObject({
  version: z.literal(1),
  temporal: temporalTarget.extend({
    /** Base URL of Temporal's UI, for links; null where there is none. */
    uiUrl: z.url({ protocol: /^https?$/ }).nullable(),
  }),
  payloadKeysPath: path.nullable(),
  /** The ledger, or the members of a replicated ledger in any order. */
  ledger: ledgerPlace.extend({ others: z.array(ledgerPlace).max(6).default([]) }),
  /** This site's replicas in the site group; used only by `novacron site status`. */
  site: z.strictObject({ voices: z.array(ledgerPlace).min(1).max(9) }).optional(),
  tls: z.strictObject({ certPath: path, keyPath: path, caPath: path }),
  /** Default: revoked.json beside the authority's certificate. */
  revokedPath: path.optional(),
  /** Folder of the certificate authority; only where this machine holds it. */
  certificatesDir: path.optional(),
  /** The authority's endpoint, for `novacron status`, `join-token` and `cert renew`. */
  authority: ledgerPlace.optional(),
  /** Hosts whose local socket this machine can reach: the lab's, or the host itself. */
  hosts: z.record(z.string(), z.looseObject({ localSocket: path.optional() })),
});
export type OperatorConfig = z.infer<typeof operatorConfig> & { readonly revokedPath: string };

const pathFields = new Set(['certPath', 'keyPath', 'caPath', 'revokedPath', 'certificatesDir',
  'payloadKeysPath', 'localSocket']);

function resolvePaths(value: unknown, folder: string): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([field, inner]) => [field,
    pathFields.has(field) && typeof inner === 'string' && !isAbsolute(inner)
      ? join(folder, inner) : resolvePaths(inner, folder)]));
}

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
    '/etc/novacron/operator.json',
    join(workingDirectory, '.novacron', 'lab', 'operator.json'),
    join(isCheckout ? installationRoot : cacheDirectory, '.novacron', 'lab', 'operator.json'),
  ];
  const found = candidates.find((candidate) => existsSync(candidate));
  if (found !== undefined) return found;
  throw new CodedError('input/invalid',
    'no configuration: start the lab with `novacron demo`, write '
    + `${candidates[0]}, or name one with --config or NOVACRON_CONFIG`);
}

/** Reads the configuration; `input/invalid` names file and field. */
export function loadOperatorConfig(places: ConfigPlaces): OperatorConfig {
  const file = findConfigPath(places);
  let value: unknown;
  try {
    value = JSON.parse(readFileSync(file, 'utf8'));
  } catch (error) {
    throw new CodedError('input/invalid', `${file}: ${(error as Error).message}`, error);
  }
  const parsed = operatorConfig.safeParse(resolvePaths(value, dirname(file)));
  if (!parsed.success) {
    const problems = parsed.error.issues.map((issue) =>
      `${issue.path.join('.') || 'the file'}: ${issue.message}`);
    throw new CodedError('input/invalid', `${file}: ${problems.join('; ')}`);
  }
  const { tls } = parsed.data;
  return { ...parsed.data,
    revokedPath: parsed.data.revokedPath ?? join(dirname(tls.caPath), 'revoked.json') };
}
