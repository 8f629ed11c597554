/**
 * The SQLite file of the packaged server. Temporal neither checks nor upgrades a SQLite schema, and
 * its own set-up takes a half-made one for whole. So the file is made under another name, and a
 * record beside it says which server may open it.
 */
import { execFile } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import { temporalFiles } from './programs.ts';

const databaseRecord = z.object({
  /** The server that last opened the file. */
  serverVersion: z.string().regex(/^\d+\.\d+\.\d+$/),
  schemaSha256: z.string(),
});
export type DatabaseRecord = z.infer<typeof databaseRecord>;

const recordPath = (databasePath: string): string => `${databasePath}.version.json`;

/** Which kind of server made the file; null if there is none. */
export function makerOf(databasePath: string): 'packaged' | 'development' | null {
  if (!existsSync(databasePath)) return null;
  return existsSync(recordPath(databasePath)) ? 'packaged' : 'development';
}

export function minorOf(version: string): number {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major * 1000 + minor;
}

/** Why `server` may not open `file`, or null. Temporal upgrades one minor version at a time. */
export function incompatibility(file: DatabaseRecord, server: DatabaseRecord): string | null {
  const [from, to] = [minorOf(file.serverVersion), minorOf(server.serverVersion)];
  if (to < from) return 'is older';
  if (to > from + 1) return 'is more than one minor version newer';
  return file.schemaSha256 === server.schemaSha256 ? null : 'has another schema';
}

export const packagedVersion = async (): Promise<string> =>
  (JSON.parse(await readFile(temporalFiles.versions, 'utf8')) as { server: string }).server;

async function packagedRecord(): Promise<DatabaseRecord> {
  const schemaSha256 = hash('sha256', await readFile(temporalFiles.sqliteSchema));
  return { serverVersion: await packagedVersion(), schemaSha256 };
}

async function createDatabase(path: string): Promise<void> {
  const partial = `${path}.partial`;
  await rm(partial, { recursive: true, force: true });
  await mkdir(partial);
  await promisify(execFile)(temporalFiles.sqlTool, [
    '--plugin', 'sqlite', '--db', 'new.db', '--connect-attributes', 'synchronous=OFF',
    'setup-schema', '--disable-versioning', '--schema-file', temporalFiles.sqliteSchema,
  ], { cwd: partial });
  // SQLite would apply the log of a deleted file to the new one.
  for (const suffix of ['-wal', '-shm']) await rm(`${path}${suffix}`, { force: true });
  const data = await readFile(join(partial, 'new.db'));
  await writeFileAtomically({ path, data, mode: secretFileMode });
  await rm(partial, { recursive: true });
}

/** Returns the record of an existing file. Throws if the packaged server must not open it. */
export async function checkDatabase(path: string): Promise<DatabaseRecord | null> {
  const [maker, server] = [makerOf(path), await packagedRecord()];
  if (maker === 'development') {
    throw new CodedError('input/invalid', `${path} has no ${recordPath(path)} beside it, so `
      + "Temporal's development server made it. Set temporalPath to the program `temporal`");
  }
  const file = maker === null
    ? null : readConfigFile({ path: recordPath(path), schema: databaseRecord });
  const why = file === null ? null : incompatibility(file, server);
  if (why !== null) {
    throw new CodedError('input/invalid', `${path} belongs to Temporal ${file?.serverVersion}, and `
      + `this package's Temporal ${server.serverVersion} ${why}. The file is unchanged. Switch `
      + 'back to the package that ran it with `update-alternatives --config novacron`');
  }
  return file;
}

/** Creates the file if it is missing. Throws if the packaged server must not open it. */
export async function prepareDatabase(path: string): Promise<void> {
  const [file, server] = [await checkDatabase(path), await packagedRecord()];
  if (file?.serverVersion === server.serverVersion) return;
  await writeFileAtomically(
    { path: recordPath(path), data: `${JSON.stringify(server)}\n`, mode: secretFileMode });
  if (file === null) await createDatabase(path);
}
