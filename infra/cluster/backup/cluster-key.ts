/** The cluster key, which encrypts backups. It is the one secret that a backup does not hold. */
import { hkdfSync, randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import { secretFileMode, writeFileAtomically } from '../../../lib/atomic-file.ts';
import { readInputText } from '../../../lib/input-file.ts';
import type { Layout } from '../machine.ts';

export const clusterKeyName = 'cluster.key';
export const clusterKeyPath = ({ etc }: Layout): string => join(etc, clusterKeyName);

/** Names a key without revealing it, so that a wrong key is told from a damaged backup. */
export const clusterKeyId = (key: Buffer): string =>
  Buffer.from(hkdfSync('sha256', key, '', 'novacron cluster key id', 8)).toString('hex');

/** The key may have been typed from paper, so blanks and line breaks are ignored. */
export function readClusterKey(path: string): Buffer {
  const digits = readInputText(path).replace(/\s/g, '');
  if (/^[0-9a-f]{64}$/i.test(digits)) return Buffer.from(digits, 'hex');
  throw new CodedError('input/invalid', `${path}: a cluster key is 64 hex digits, as in the first `
    + `machine's ${clusterKeyName}`);
}

export const writeClusterKey = (layout: Layout, key: Buffer): Promise<void> => writeFileAtomically(
  { path: clusterKeyPath(layout), data: `${key.toString('hex')}\n`, mode: secretFileMode });

/** Returns this machine's key. It makes one only if no backup has used another. */
export async function ensureClusterKey(
  layout: Layout, usedKeyId: string | null,
): Promise<{ readonly key: Buffer; readonly isNew: boolean }> {
  const path = clusterKeyPath(layout);
  if (existsSync(path)) return { key: readClusterKey(path), isNew: false };
  if (usedKeyId !== null) {
    throw new CodedError('input/invalid', `${path} is missing, and the copy that you keep would `
      + 'not open backups made with a new key. Put that copy back, or write 64 random hex digits '
      + 'there and keep those');
  }
  const key = randomBytes(32);
  await writeClusterKey(layout, key);
  return { key, isNew: true };
}
