/** The points that a recovery would boot, for advice that must also come while a store hangs. */
import { once } from 'node:events';
import { failureReport, type FailureReport } from '../../../contracts/failures.ts';
import type { Point } from '../../../contracts/recovery/repository.ts';
import { eachVm } from '../../../lib/repository/each-vm.ts';
import { findPoint, recoveryPointOf } from '../../../lib/repository/find-point.ts';
import { openRepository } from '../../../lib/repository/registry.ts';
import type { Repository } from '../../../lib/repository/repository.ts';
import type { KnownVm } from '../../../lib/repository/vm-history.ts';
import { failureOfError } from '../../failure-of-error.ts';
import type { Cluster } from '../repositories.ts';

export type NewestPoint = { readonly point: Point; readonly failure?: undefined }
  | { readonly point?: undefined; readonly failure: FailureReport };

interface Wanted {
  readonly vm: string;
  readonly repository: string;
  readonly entry?: KnownVm;
}

/** For all VMs together. */
const readMsMax = 10_000;

async function newestOf(store: Repository, { vm, entry }: Wanted): Promise<NewestPoint> {
  const newest = await findPoint(store, { vm, id: entry?.protection?.id, entry, point: 'latest' });
  return newest.earlierVm ? { failure: failureReport('repository/no-point', `${vm} has none yet`) }
    : { point: await recoveryPointOf(store, newest) };
}

/** By VM. It never throws. */
export async function readNewestPoints(
  cluster: Cluster, wanted: readonly Wanted[],
): Promise<ReadonlyMap<string, NewestPoint>> {
  const signal = AbortSignal.timeout(readMsMax);
  const late = once(signal, 'abort').then(() => (
    { failure: failureReport('repository/unreachable', `no answer in ${readMsMax / 1_000} s`) }));
  const found = new Map<string, NewestPoint>();
  await Promise.all([...Map.groupBy(wanted, (one) => one.repository)].map(async ([name, all]) => {
    const store = openRepository(cluster, name).then((opened) => opened.withSignal(signal));
    // Each VM reports this failure.
    await store.catch(() => undefined);
    const read = async (one: Wanted): Promise<[string, NewestPoint]> => [one.vm,
      await Promise.race([late, store.then((opened) => newestOf(opened, one))])
        .catch((error: unknown) => ({ failure: failureOfError(error) }))];
    for await (const [vm, newest] of eachVm(all, read)) found.set(vm, newest);
  }));
  return found;
}
