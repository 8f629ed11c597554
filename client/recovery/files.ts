/** `files`: single files of a recovery point, read by a helper guest on this machine. */
import { resolve } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { excluding } from '../../contracts/recovery/excluded-disks.ts';
import { pointOfVm } from '../../contracts/recovery/point-choice.ts';
import type { Point } from '../../contracts/recovery/repository.ts';
import { requireLibguestfs } from '../../lib/guest-files/helper-guest.ts';
import { parseGuestPath } from '../../lib/guest-files/names.ts';
import type {
  FileCopy, FileListing, FilesProgress, FilesQuery,
} from '../../lib/guest-files/point-files.ts';
import { findPoint } from '../../lib/repository/find-point.ts';
import type { ClientContext } from '../context.ts';
import { codedOf, hasCode } from '../failure-of-error.ts';
import { readPoint, readVmName } from '../parse.ts';
import { openRepository, readRepositories } from './repositories.ts';

export interface FilesOptions {
  /** As for a restore. Default: `latest`. */
  readonly point?: string | undefined;
  /** The repository. Default: the VM's own, or the only one that has the point. */
  readonly from?: string | undefined;
  /** Looks only among deleted VMs whose name is in use again. */
  readonly earlierVm?: boolean | undefined;
  /** Reads this volume alone, in place of the tree that the VM's system mounts. */
  readonly volume?: string | undefined;
  /** Default: `kvm` if a test guest boots with it, and otherwise `tcg`, which is emulation. */
  readonly accelerator?: 'kvm' | 'tcg';
  readonly signal?: AbortSignal;
  readonly onProgress?: (progress: FilesProgress) => void;
}

export interface FilesSource {
  readonly vm: string;
  readonly repository: string;
  readonly point:
    Pick<Point, 'branch' | 'sequence' | 'capturedAtMs' | 'consistency' | 'excludedDisks'>;
  /** The point is of an earlier VM with this name. */
  readonly earlierVm: boolean;
}

/** Both need libguestfs on this machine, and no such VM in the cluster. */
export interface Files {
  /** Lists a folder by name. `limit` is 1,000 by default, and at most 100,000. */
  list(
    vm: string, path?: string, options?: FilesOptions & { readonly limit?: number },
  ): Promise<FilesSource & FileListing>;
  /** Copies a file or folder to `output`, which must not exist. Check `missingCount`. */
  get(
    vm: string, path: string, options: FilesOptions & { readonly output: string },
  ): Promise<FilesSource & FileCopy>;
}

const limitMax = 100_000;

export async function locatePoint(
  context: ClientContext, vm: string, wanted: string, { from, earlierVm }: FilesOptions,
) {
  const entry = await (await context.backend.ledger()).readVm(readVmName(vm));
  const protections = [entry?.protection, entry?.formerProtection].filter((one) => one != null);
  const only = from ?? protections[0]?.repository;
  const candidates = only === undefined ? await readRepositories(context) : [{ name: only }];
  const found = [];
  for (const { name } of candidates) {
    const repository = await openRepository(context, name);
    const id = protections.find((one) => one.repository === name)?.id;
    try {
      const point = await findPoint(repository, { vm, id, entry, earlierVm, point: wanted });
      found.push({ name, repository, point });
    } catch (error) {
      if (candidates.length === 1 || !hasCode(error, 'repository/no-point')) throw error;
    }
  }
  if (found.length > 1) {
    throw new CodedError('input/invalid', `${found.map(({ name }) => name).join(' and ')} have `
      + `points of ${vm}; choose one with ${context.optionName('from')}`);
  }
  if (found[0] !== undefined) return found[0];
  throw new CodedError('repository/no-point', `no repository has the point ${wanted} of ${vm}`);
}

async function onPoint<Result>(
  context: ClientContext, vm: string, path: string, options: FilesOptions,
  read: (query: FilesQuery) => Promise<Result>,
): Promise<FilesSource & Result> {
  const { volume, accelerator, onProgress = () => undefined } = options;
  const signal = AbortSignal.any([context.closed, ...options.signal ? [options.signal] : []]);
  try {
    const place = parseGuestPath(path);
    const wanted = checkInput({ schema: pointOfVm, source: context.optionName('point'),
      value: readPoint(options.point ?? 'latest', context.world.now()) });
    requireLibguestfs();
    const { name, ...found } =
      await locatePoint({ ...context, closed: signal }, vm, wanted, options);
    const { branch, sequence, capturedAtMs, consistency, earlierVm = false } = found.point;
    const exclusion = excluding(found.point.excludedDisks);
    return {
      vm, repository: name, earlierVm,
      point: { branch, sequence, capturedAtMs, consistency, ...exclusion },
      ...await read({ ...found, ...place, volume, accelerator, signal, onProgress }),
    };
  } catch (error) {
    throw signal.aborted ? new CodedError('files/cancelled', vm) : codedOf(error);
  }
}

/** Loaded on use, so that other commands do not wait for the tar parser. */
const reader = () => import('../../lib/guest-files/point-files.ts');

export const filesOf = (context: ClientContext): Files => ({
  list: async (vm, path = '/', { limit = 1_000, ...options } = {}) => {
    if (!Number.isInteger(limit) || limit < 1 || limit > limitMax) {
      throw new CodedError('input/invalid',
        `${context.optionName('limit')}: give a whole number from 1 to ${limitMax}`);
    }
    return onPoint(context, vm, path, options,
      async (query) => (await reader()).listPointFiles(query, limit));
  },
  get: (vm, path, options) => onPoint(context, vm, path, options,
    async (query) => (await reader()).copyPointFiles(query, resolve(options.output))),
});
