/** Whether this machine can use a repository, and the cause in plain words if it cannot. */
import { randomUUID } from 'node:crypto';
import { readdir, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError, failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import { codedErrorOf } from '../../contracts/foreign-errors.ts';
import { repositoryCheckTiming } from '../../contracts/recovery/repository-check.ts';
import type { RepositoryVerdict } from '../../contracts/recovery/repository-check.ts';
import type { RepositoryEntry } from '../../contracts/recovery/repository.ts';
import { repositoryOf } from './registry.ts';

/** The folder of the store's own probe objects, which no reader of points looks at. */
const marksFolder = 'probes';
const markPattern = /^mark-(\d+)-[0-9a-f-]{36}$/;
/** Longer than any preflight, and than the difference between two hosts' clocks. */
const markLifeMs = 3_600_000;

export const directoryOf = ({ url }: Pick<RepositoryEntry, 'url'>): string | null =>
  (url.startsWith('file://') ? url.slice('file://'.length) : null);

/** What `novacron-replica` says about a directory, and what that means for the machine. */
const directoryCauses: readonly (readonly [RegExp, (path: string) => string])[] = [
  [/^file:\/\/(.*?): .*Unable to canonicalize/, (path) => `has no such directory: ${path}`],
  [/^(.*)\/novacron-repository: No such file/, (path) => `finds no repository in ${path}`],
  [/^file:\/\/(.*) was created with another key$/, (path) => `has another repository in ${path}`],
  [/^file:\/\/(.*?): .*Read-only file system/, (path) => `has ${path} read-only`],
  [/^(?:file:\/\/)?(\/.*?)(?:\/novacron-repository)?(?::| denies).*Permission denied/,
    (path) => `has no permission to use ${path}`],
];

/** Names the machine in a failure of a repository; any other failure stays as it is. */
export function onMachine(machine: string, error: unknown): CodedError {
  const coded = codedErrorOf(error);
  const { code, detail } = coded;
  if (!['repository/unreachable', 'repository/refused', 'repository/key'].includes(code)) {
    return coded;
  }
  const [cause = `cannot use it: ${detail}`] = directoryCauses.flatMap(([pattern, describe]) => {
    const path = pattern.exec(detail)?.[1];
    return path === undefined ? [] : [describe(path)];
  });
  return new CodedError(code, `${machine} ${cause}`, error);
}

const errorCodeOf = (path: string): Promise<string | null> =>
  stat(path).then(() => null, (error: NodeJS.ErrnoException) => error.code ?? 'unknown');

export interface Trial {
  /** The subject of a failure's sentence, such as `h2`. */
  readonly machine: string;
  readonly payloadKeysPath: string | null;
  /** See `markDirectory`. */
  readonly mark?: string | undefined;
  /** Called when the check's process has ended, which may be long after the time limit. */
  readonly onEnded?: () => void;
}

async function failureOf(
  entry: RepositoryEntry, { machine, payloadKeysPath, mark = '' }: Trial, signal: AbortSignal,
): Promise<FailureReport | null> {
  const path = directoryOf(entry);
  try {
    await repositoryOf(entry, payloadKeysPath).withSignal(signal).check();
  } catch (error) {
    const { code, detail } = onMachine(machine, error);
    // The store's client reports a closed parent like a missing directory.
    const isClosed = path !== null && !signal.aborted && await errorCodeOf(path) === 'EACCES';
    return failureReport(code, isClosed ? `${machine} has no permission to use ${path}` : detail);
  }
  const isCopy = path !== null && markPattern.test(mark)
    && await errorCodeOf(join(path, marksFolder, mark)) === 'ENOENT';
  return !isCopy ? null : failureReport('repository/unreachable',
    `${machine} has another repository in ${path}: the directory is not shared`);
}

/** Opens the repository and writes a probe object, within a time limit. Never throws. */
export async function tryRepository(
  entry: RepositoryEntry, trial: Trial, timeoutMs: number = repositoryCheckTiming.storeMsMax,
): Promise<RepositoryVerdict> {
  const signal = AbortSignal.timeout(timeoutMs);
  // A process that waits for a dead file server may outlive its kill.
  const timedOut = new Promise<null>((resolve) => { signal.onabort = () => resolve(null); });
  const failure =
    await Promise.race([failureOf(entry, trial, signal).finally(trial.onEnded), timedOut]);
  if (signal.aborted) {
    return { state: 'not-checked', reason: `no answer from ${entry.url} in ${timeoutMs / 1e3} s` };
  }
  if (failure === null) return { state: 'usable' };
  const isOfRepository = /^repository\/(?!interrupted)/.test(failure.code);
  return isOfRepository ? { state: 'failed', failure }
    : { state: 'not-checked', reason: `${failure.message}: ${failure.detail}` };
}

/**
 * Puts an empty file in a usable directory, and removes old ones. Two directories with one key look
 * alike; a machine that sees the file has the same one. Undefined for a bucket or after an error.
 */
export async function markDirectory(entry: RepositoryEntry): Promise<string | undefined> {
  const path = directoryOf(entry);
  if (path === null) return undefined;
  const [folder, mark] = [join(path, marksFolder), `mark-${Date.now()}-${randomUUID()}`];
  const isOld = (name: string): boolean =>
    Number(markPattern.exec(name)?.[1]) < Date.now() - markLifeMs;
  try {
    for (const name of (await readdir(folder)).filter(isOld)) {
      await rm(join(folder, name), { force: true });
    }
    await writeFile(join(folder, mark), '', { flag: 'wx' });
    return mark;
  } catch {
    return undefined;
  }
}
