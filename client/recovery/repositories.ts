/** An operator's work with recovery repositories: adding, checking and listing their points. */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { CodedError, failureReport, type FailureReport } from '../../contracts/failures.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { rethrowOutdatedLedger } from '../../contracts/outdated-ledger.ts';
import {
  currentBranch, defaultRetention, repositoryEntry, type Branch, type Point, type PointId,
  type RepositoryEntry,
} from '../../contracts/recovery/repository.ts';
import { secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { encryptSecrets, findRepository, repositoryOf } from '../../lib/repository/registry.ts';
import { Repository } from '../../lib/repository/repository.ts';
import { shareRepository } from '../../lib/repository/shared-directory.ts';
import type { ClientContext } from '../context.ts';
import { hasCode } from '../failure-of-error.ts';
import { proposeOne } from '../ledger/propose-one.ts';
import { scheduleMaintenance } from '../operations/schedules.ts';
import { readVmName } from '../parse.ts';
import {
  readCredentials, readRepositoryKey, readRepositoryUrl, readRetention, readStoreEndpoint,
} from './repository-options.ts';

export interface AddRepositoryOptions {
  /** Created if neither it nor the repository exists. */
  readonly keyFile: string;
  readonly endpoint?: string;
  readonly region?: string;
  readonly credentialsFile?: string;
  readonly ambientCredentials?: boolean;
  readonly retention?: string;
}

export type RepositoryView = Omit<RepositoryEntry, 'secrets'>;
const viewOf = ({ secrets: _, ...view }: RepositoryEntry): RepositoryView => view;

function credentialsOf(
  { optionName }: ClientContext, url: string, options: AddRepositoryOptions,
): Record<string, string> | null {
  const { credentialsFile, ambientCredentials = false, endpoint, region } = options;
  const choiceCount = Number(credentialsFile !== undefined) + Number(ambientCredentials);
  if (url.startsWith('file:')) {
    if (choiceCount === 0 && (endpoint ?? region) === undefined) return {};
    throw new CodedError('input/invalid', 'a directory takes no credentials, endpoint or region');
  }
  if (choiceCount === 1) {
    return credentialsFile === undefined ? null : readCredentials(credentialsFile);
  }
  throw new CodedError('input/invalid',
    `give either ${optionName('credentialsFile')} or ${optionName('ambientCredentials')}`);
}

/** Opens the store, and formats it if it is empty. A new key is on disk before it is used. */
async function prepareStore(
  access: Omit<ConstructorParameters<typeof Repository>[0], 'key'>, keyFile: string,
): Promise<{ key: string; created: boolean; keyCreated: boolean }> {
  const keyCreated = !existsSync(keyFile);
  const key = keyCreated ? randomBytes(32).toString('hex') : readRepositoryKey(keyFile);
  const repository = new Repository({ ...access, key });
  if (keyCreated) {
    await repository.listVms().catch((error: unknown) => {
      if (hasCode(error, 'repository/key')) {
        throw new CodedError('repository/key', `${access.url} exists, but ${keyFile} does not`);
      }
      const isEmpty = hasCode(error, 'repository/refused', 'repository/unreachable')
        && (access.url.startsWith('file:') || error.detail.endsWith('holds no repository'));
      if (!isEmpty) throw error;
    });
    await writeFileAtomically({ path: keyFile, data: `${key}\n`, mode: secretFileMode });
  }
  return { key, keyCreated, ...await repository.check({ create: true }) };
}

/** Adds a repository to the cluster. Adding it again replaces its credentials and settings. */
export async function addRepository(
  context: ClientContext, name: string, location: string, options: AddRepositoryOptions,
) {
  const { backend, optionName } = context;
  const url = readRepositoryUrl(location);
  const credentials = credentialsOf(context, url, options);
  const old = (await (await backend.ledger()).listRepositories()).find((one) => one.name === name);
  if (old !== undefined && old.url !== url) {
    throw new CodedError('input/invalid', `${name} is already ${old.url}; choose another name`);
  }
  const settings = checkInput({ schema: repositoryEntry, source: 'the repository', value: {
    name, url, secrets: '', region: options.region ?? old?.region ?? null,
    endpoint: options.endpoint === undefined ? old?.endpoint ?? null
      : readStoreEndpoint(options.endpoint, optionName('endpoint')),
    retention: options.retention === undefined ? old?.retention ?? defaultRetention
      : readRetention(options.retention, optionName('retention')),
  } });
  const { key, ...prepared } = await prepareStore({ ...settings, credentials }, options.keyFile);
  const sharing = await shareRepository(url);
  const secrets = encryptSecrets({ key, credentials }, (await backend.config()).payloadKeysPath);
  await proposeOne(context, { kind: 'add-repository', repository: { ...settings, secrets } })
    .catch(rethrowOutdatedLedger('repositories'));
  // A recovery site's default must not delete what the protected site's retention keeps.
  const schedule = prepared.created || options.retention !== undefined ? `maintain-${name}` : null;
  if (schedule !== null) {
    await scheduleMaintenance.run(context, { repository: name, every: '5min', name: schedule })
      .catch((error: unknown) => { if (!hasCode(error, 'schedule/exists')) throw error; });
  }
  return { repository: viewOf(settings), ...prepared, schedule, sharing };
}

export const readRepositories = async ({ backend }: ClientContext): Promise<RepositoryView[]> =>
  (await (await backend.ledger()).listRepositories()).map(viewOf)
    .sort((a, b) => a.name.localeCompare(b.name));

export async function openRepository(
  { backend, closed }: ClientContext, name: string,
): Promise<Repository> {
  const entry = await findRepository(await backend.ledger(), name);
  return repositoryOf(entry, (await backend.config()).payloadKeysPath).withSignal(closed);
}

export interface CheckedVm {
  /** The VM's id in the repository. */
  readonly id: string;
  readonly newest: Point | null;
  readonly verifiedBytes: number;
  readonly failure: FailureReport | null;
}

/** Checks the store, and that each VM's newest point opens. `verify` also reads all its blocks. */
export async function* checkNewestPoints(
  context: ClientContext, name: string, { verify = false } = {},
): AsyncGenerator<CheckedVm> {
  const repository = await openRepository(context, name);
  await repository.check();
  for (const id of await repository.listVms()) {
    let newest: Point | null = null;
    try {
      newest = currentBranch(await repository.listBranches(id))?.newest ?? null;
      const reader = newest === null ? null : await repository.openPoint(newest);
      const { verifiedBytes = 0 } = await Promise.resolve(verify ? reader?.verify() : null)
        .finally(() => reader?.close()) ?? {};
      yield { id, newest, verifiedBytes, failure: null };
    } catch (error) {
      if (!hasCode(error, 'repository/damaged', 'repository/no-point')) throw error;
      yield { id, newest, verifiedBytes: 0, failure: failureReport(error.code, error.detail) };
    }
  }
}

/** The branches of every VM that had this name, in the named repository or in all. */
async function branchesOf(context: ClientContext, vm: string, name: string | undefined) {
  const found: { name: string; repository: Repository; branch: Branch }[] = [];
  for (const one of name === undefined ? await readRepositories(context) : [{ name }]) {
    const repository = await openRepository(context, one.name);
    found.push(...(await repository.listBranches(vm))
      .map((branch) => ({ name: one.name, repository, branch })));
  }
  return found;
}

export type ListedPoint = Omit<Point, 'spec' | 'details'>
  & { readonly repository: string; readonly salvage: boolean };

/** A VM's points, newest first. It needs no such VM in the cluster. */
export async function readPoints(context: ClientContext, vm: string, query: {
  readonly from?: string | undefined; readonly countMax: number; readonly capturedUntilMs?: number;
}): Promise<ListedPoint[]> {
  const { from, ...range } = query;
  const entry = await (await context.backend.ledger()).readVm(readVmName(vm));
  const points: ListedPoint[] = [];
  const branches = await branchesOf(context, vm, from ?? entry?.protection?.repository);
  for (const { name, repository, branch: { vm: id, branch, salvage } } of branches) {
    for (const point of await repository.listPoints({ vm: id, branch, ...range })) {
      const { spec: _spec, details: _details, ...rest } = point;
      points.push({ ...rest, repository: name, salvage });
    }
  }
  return points.sort((a, b) => b.capturedAtMs - a.capturedAtMs || b.storedAtMs - a.storedAtMs)
    .slice(0, query.countMax);
}

/** Deletes all points of a branch that no VM of this cluster writes to. */
export async function deleteUnusedBranch(
  context: ClientContext, name: string, vm: string, branch: string,
): Promise<Omit<PointId, 'sequence'>> {
  const found = (await branchesOf(context, readVmName(vm), name))
    .find((one) => one.branch.branch === branch && one.branch.newest !== null);
  if (found === undefined) throw new CodedError('repository/no-point', `${vm} in ${branch}`);
  const { vm: id, seal, head } = found.branch;
  const entry = await (await context.backend.ledger()).readVm(readVmName(vm));
  // A host of another cluster proves with its heartbeats that it still uses the branch.
  const isWritten = await found.repository.storeTimeMs() - head.storedAtMs < 60_000;
  if (seal === null && (isWritten || entry?.protection?.branch === branch)) {
    throw new CodedError('input/invalid',
      `${vm} still uses ${branch}; run \`novacron unprotect ${vm}\` and wait a minute`);
  }
  await found.repository.deleteBranch({ vm: id, branch });
  return { vm: id, branch };
}
