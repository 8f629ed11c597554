/**
 * The parts of an audit log. A folder holds a run of records, and a checkpoint at their end. If the
 * log began earlier, its file `start` has the tree of the earlier records. That file needs no
 * signature, because no other tree leads to the signed root. So each folder verifies by itself.
 */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { treeStart } from '../../contracts/api/audit.ts';
import type { TreeStart } from '../../contracts/api/audit.ts';
import { CodedError } from '../../contracts/failures.ts';
import { readInputText } from '../input-file.ts';
import { auditFiles } from './verify.ts';

export const segmentDir = (dir: string, first: number): string =>
  join(dir, 'segments', String(first).padStart(16, '0'));

/** The index of the first record of each closed segment that is still there, oldest first. */
export const listSegments = (dir: string): number[] => (existsSync(join(dir, 'segments'))
  ? readdirSync(join(dir, 'segments')).filter((name) => /^\d{16}$/.test(name)).sort().map(Number)
  : []);

/** Failure: audit/damaged. */
export function readStart(dir: string): TreeStart {
  const path = join(dir, auditFiles.start);
  if (!existsSync(path)) return { size: 0, subtrees: [] };
  try {
    return treeStart.parse(JSON.parse(readInputText(path)));
  } catch (error) {
    throw new CodedError('audit/damaged', `${path} cannot be read`, error);
  }
}
