/** Writes the record, with the pages that follow it: the gate fails if those are out of date. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { publicFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { releasePages } from './pages.ts';
import { emptyRecord, readRecord, recordFile, type ReleaseRecord } from './record.ts';

export const readFeaturePages = (root: string): Map<string, string> =>
  new Map(globSync('docs/features/*.md', { cwd: root })
    .map((path) => [path, readFileSync(join(root, path), 'utf8')]));

type Change = (record: ReleaseRecord) => Partial<ReleaseRecord>;

/** Reads it again first, because a cause may be added while a step runs. */
async function rewriteRecord(root: string, change: Change): Promise<void> {
  const before = readRecord(join(root, recordFile)) ?? emptyRecord;
  const record = { ...before, ...change(before) };
  for (const [file, data] of Object.entries({
    [recordFile]: `${JSON.stringify(record, null, 1)}\n`,
    ...releasePages(record, readFeaturePages(root)),
  })) {
    await writeFileAtomically({ path: join(root, file), data, mode: publicFileMode });
  }
}

let lastChange = Promise.resolve();

/** One change at a time, because two steps can end together. */
export function changeRecord(root: string, change: Change): Promise<void> {
  lastChange = lastChange.catch(() => {}).then(() => rewriteRecord(root, change));
  return lastChange;
}

/** `number` counts from 1. Failure: input/invalid. */
export const explainFailure = (root: string, number: number, cause: string): Promise<void> =>
  changeRecord(root, ({ failures }) => {
    const one = failures[number - 1];
    if (one === undefined || cause.trim() === '') {
      throw new CodedError('input/invalid',
        `give the number of one of the ${failures.length} failure(s), and its cause`);
    }
    return { failures: failures.with(number - 1, { ...one, cause }) };
  });
