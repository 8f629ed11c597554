/** Ledger backups as folders and as wire messages. Their content is opaque here. */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { ledgerBackupManifest } from '../../contracts/ledger-backup.ts';
import type { LedgerBackup } from '../../contracts/ledger-backup.ts';
import { secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { readInputFile } from '../../lib/input-file.ts';

const manifestName = 'manifest.json';
/** Bytes of a part on the wire: encoded it fills one frame as others are filled. */
const partBytes = 48 * 1024;

export const sha256Of = (bytes: Uint8Array): string =>
  createHash('sha256').update(bytes).digest('hex');

/** Reports a file system error (permissions, space, not a folder) as invalid input. */
const inFolder = <T>(dir: string, work: Promise<T>): Promise<T> => work.catch((error: Error) => {
  throw new CodedError('input/invalid', `${dir} can't be used: ${error.message}`, error);
});

/** Makes the folder if need be; refuses one that holds anything. */
export async function assertEmptyFolder(dir: string): Promise<void> {
  await inFolder(dir, mkdir(dir, { recursive: true, mode: 0o700 }));
  const names = await inFolder(dir, readdir(dir));
  if (names.length > 0) {
    throw new CodedError('input/invalid', `${dir} is not empty; name an empty or new directory`);
  }
}

/** The manifest comes last: without it a folder holds no backup. */
export async function writeBackup(dir: string, { manifest, bytes }: LedgerBackup): Promise<void> {
  await assertEmptyFolder(dir);
  const write = (name: string, data: string | Uint8Array): Promise<void> =>
    inFolder(dir, writeFileAtomically({ path: join(dir, name), data, mode: secretFileMode }));
  await write(manifest.file, bytes);
  await write(manifestName, `${JSON.stringify(manifest)}\n`);
}

/** Failure: input/invalid for a folder that holds none, or a damaged one. */
export async function readBackup(dir: string): Promise<LedgerBackup> {
  const path = join(dir, manifestName);
  const parsed = ledgerBackupManifest.safeParse(existsSync(path) && readInputFile(path));
  if (!parsed.success) throw new CodedError('input/invalid', `${dir} holds no backup`);
  const bytes = await inFolder(dir, readFile(join(dir, parsed.data.file)));
  if (sha256Of(bytes) === parsed.data.sha256) return { manifest: parsed.data, bytes };
  throw new CodedError('input/invalid', `${dir}: the backup is damaged (its digest differs)`);
}

/** Yields the manifest, then the file in parts, lazily. */
export function* partsOfBackup({ manifest, bytes }: LedgerBackup): Generator<unknown, void> {
  yield manifest;
  for (let at = 0; at < bytes.length; at += partBytes) {
    yield Buffer.from(bytes.subarray(at, at + partBytes)).toString('base64');
  }
}

/** Failure: link/refused when the parts are not a whole backup. */
export function backupOfParts([first, ...rest]: readonly unknown[]): LedgerBackup {
  const parsed = ledgerBackupManifest.safeParse(first);
  const bytes = Buffer.concat(rest.map((part) => Buffer.from(String(part), 'base64')));
  if (parsed.success && sha256Of(bytes) === parsed.data.sha256) {
    return { manifest: parsed.data, bytes };
  }
  throw new CodedError('link/refused', 'the ledger sent an incomplete or invalid backup');
}
