/** Temporal for `novacron init`: the embedded server's program, or an existing cluster. */
import { existsSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { failureOfError } from '../../client/failure-of-error.ts';
import { connectTemporal } from '../../client/temporal/connection.ts';
import type { TemporalTarget } from '../../client/temporal/target.ts';
import { CodedError } from '../../contracts/failures.ts';
import { secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { cacheDirectory, scriptPath } from '../../lib/installation.ts';
import { makerOf } from '../temporal/database.ts';
import { prepareNamespace } from '../temporal/preparation.ts';
import { hasTemporalServer } from '../temporal/programs.ts';
import { databasePathOf } from './config-files.ts';
import { configPath } from './machine.ts';
import type { Layout, Machine } from './machine.ts';

/** Flags that name credentials, and the shared file that each becomes. */
const credentialFiles = {
  temporalCa: 'temporal-ca.pem', temporalCert: 'temporal-client.pem',
  temporalKey: 'temporal-client-key.pem', temporalApiKey: 'temporal-api-key',
} as const;
export type TemporalCredentials =
  { readonly [Flag in keyof typeof credentialFiles]?: string | undefined };
const credentialFlags = Object.keys(credentialFiles) as (keyof typeof credentialFiles)[];

export const hasCredentials = (flags: TemporalCredentials): boolean =>
  credentialFlags.some((flag) => flags[flag] !== undefined);

/** Copies the named files to `dir`, replacing those of an earlier attempt. */
export async function storeCredentials(dir: string, flags: TemporalCredentials): Promise<void> {
  for (const flag of credentialFlags) {
    const [source, path] = [flags[flag], join(dir, credentialFiles[flag])];
    if (source === undefined) {
      await rm(path, { force: true });
      continue;
    }
    const data = await readFile(source).catch((error: NodeJS.ErrnoException) => {
      throw new CodedError('input/invalid', `${source} can't be read (${error.code})`, error);
    });
    await writeFileAtomically({ path, data, mode: secretFileMode });
  }
}

interface Bootstrap {
  ensureTemporal(options: { cache: string; onLine(line: string): void }): Promise<{ path: string }>;
}

/** Returns the path of a working `temporal`, which is fetched if the machine has none. */
export async function findTemporal(report: (line: string) => void): Promise<string> {
  const bootstrap = await import(scriptPath('infra/bootstrap/temporal.mjs')) as Bootstrap;
  try {
    return (await bootstrap.ensureTemporal({ cache: cacheDirectory, onLine: report })).path;
  } catch (error) {
    throw new CodedError('host/program-missing', (error as Error).message, error);
  }
}

/** The development server's program if the embedded Temporal needs it, else null. */
export async function developmentServerFor(
  { layout, founder }: Machine, report: (line: string) => void,
): Promise<string | null> {
  if (founder?.temporal !== null || founder.database) return null;
  if (existsSync(configPath(layout, 'temporal'))) return null;
  const maker = makerOf(databasePathOf(layout));
  if (maker === 'packaged' || (maker === null && hasTemporalServer())) return null;
  report('looking for Temporal');
  return findTemporal(report);
}

/** Checks access to an existing cluster, and prepares its namespace. */
export async function prepareTemporal(layout: Layout, temporal: TemporalTarget): Promise<void> {
  // The preparation would wait two minutes for a wrong address.
  const client = await connectTemporal(temporal, null).catch((error: unknown) => {
    if (!(error instanceof CodedError) || error.code !== 'temporal/unreachable') throw error;
    const hint = temporal.tls === null ? 'no plain-text connection; for TLS add --temporal-ca'
      : `no TLS connection. Either it trusts ${join(layout.state('authority'), 'ca.pem')} for `
        + 'clients, or pass --temporal-cert and --temporal-key, or --temporal-api-key; '
        + '--temporal-ca names the authority of its own certificate';
    throw new CodedError('temporal/unreachable', `${temporal.address}: ${hint}`, error);
  });
  await client.connection.close();
  await prepareNamespace(temporal).catch((error: unknown) => {
    throw new CodedError('temporal/unprepared', failureOfError(error).detail, error);
  });
}
