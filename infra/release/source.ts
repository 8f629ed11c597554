/** Identifies the source that a result belongs to. Documents are not part of it. */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { Step } from './steps.ts';

/**
 * The models in docs/models are source, and so is any fixture. Whole folders are left out, because
 * the record and its pages are written through temporary files while other steps run.
 */
const documents = /^(docs\/(?!models\/)|(?!test\/).*\.md$)/;

const git = (root: string, ...words: string[]): string =>
  execFileSync('git', words, { cwd: root, encoding: 'utf8', maxBuffer: 1 << 28 });

export const headCommit = (root: string): string =>
  git(root, 'rev-parse', '--short=12', 'HEAD').trim();

/** Of the files as they are on disk, committed or not, without those that git ignores. */
function fileDigests(root: string): Map<string, string> {
  const listed = git(root, 'ls-files', '-z', '--cached', '--others', '--exclude-standard');
  return new Map(listed.split('\0').sort().flatMap((file) => {
    const path = join(root, file);
    const stat = lstatSync(path, { throwIfNoEntry: false });
    if (stat === undefined || stat.isDirectory() || documents.test(file)) return [];
    const kind = stat.isSymbolicLink() ? 'link' : stat.mode & 0o100 ? 'program' : 'file';
    const content = kind === 'link' ? readlinkSync(path) : readFileSync(path);
    return [[file, `${kind} ${hash('sha256', content)}`]];
  }));
}

const digestOf = (value: unknown): string => hash('sha256', JSON.stringify(value)).slice(0, 32);

/** Of what every step depends on: all but the tests. */
export const commonDigest = (root: string, files = fileDigests(root)): string =>
  digestOf([...files].filter(([file]) => !file.endsWith('.test.ts')));

/** The digest of the whole source, and for each step that without the tests that it never loads. */
export function sourceDigests(
  root: string, steps: readonly Step[],
): { source: string; sources: Record<string, string> } {
  const files = fileDigests(root);
  const source = digestOf([...files]);
  const common = commonDigest(root, files);
  const sources = steps.map(({ name, testFiles }): [string, string] =>
    [name, testFiles ? digestOf([common, testFiles.map((file) => files.get(file))]) : source]);
  return { source, sources: Object.fromEntries(sources) };
}
