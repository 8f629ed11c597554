/** Identifies the source that a result belongs to. Documents are not part of it. */
import { execFileSync } from 'node:child_process';
import { createHash, hash } from 'node:crypto';
import { lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';

/** The models in docs/models are source, and so is any fixture. */
const documents = /^(docs\/(images|measurements)\/|(?!test\/).*\.md$)/;

const git = (root: string, ...words: string[]): string =>
  execFileSync('git', words, { cwd: root, encoding: 'utf8', maxBuffer: 1 << 28 });

export const headCommit = (root: string): string =>
  git(root, 'rev-parse', '--short=12', 'HEAD').trim();

/** Of the files as they are on disk, committed or not, without those that git ignores. */
export function sourceDigest(root: string): string {
  const listed = git(root, 'ls-files', '-z', '--cached', '--others', '--exclude-standard');
  const digest = createHash('sha256');
  for (const file of [...new Set(listed.split('\0'))].sort()) {
    const path = join(root, file);
    const stat = lstatSync(path, { throwIfNoEntry: false });
    if (stat === undefined || stat.isDirectory() || documents.test(file)) continue;
    const kind = stat.isSymbolicLink() ? 'link' : stat.mode & 0o100 ? 'program' : 'file';
    const content = kind === 'link' ? readlinkSync(path) : readFileSync(path);
    digest.update(`${file}\0${kind}\0${hash('sha256', content)}\0`);
  }
  return digest.digest('hex').slice(0, 32);
}
