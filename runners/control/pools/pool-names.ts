/** Makes a pool's DNS names lead to the members that serve, under the owner records of VMs. */
import { failureOfError } from '../../../client/failure-of-error.ts';
import { zoneOf } from '../../../contracts/dns/names.ts';
import { inPhase } from '../../../contracts/pools/pool.ts';
import type { Pool, PoolState, Publication } from '../../../contracts/pools/pool.ts';
import { isSameVm, nameNotFree, nameTaken, ownerText, parseOwner } from '../dns/owner-record.ts';
import { canonicalAddress } from '../dns/tenure.ts';
import type { Zones } from '../dns/zones.ts';
import { msOf } from './observation.ts';

export interface Publisher {
  readonly pool: Pool;
  readonly zones: Zones;
  readonly cluster: string;
  /** Throws if a later pass has changed the state. */
  readonly confirmState: () => Promise<void>;
}

const sorted = (addresses: readonly string[]): string[] =>
  addresses.map(canonicalAddress).toSorted();

/**
 * Null gives the name up. Returns how long clients may keep the old addresses, in seconds. The
 * order is that of dns/name-update.ts, so a delayed write fails.
 */
async function write(
  { pool, zones, cluster, confirmState }: Publisher, name: string, addresses: string[] | null,
): Promise<number> {
  const { texts, zone, access, ...found } = await zones.read(name);
  const owner = parseOwner(texts);
  const own = { vm: `pool/${pool.name}`, project: pool.settings.project ?? null, cluster };
  const isOwn = owner !== null && isSameVm(owner, own) && owner.cluster === cluster;
  const ttlSeconds = Math.max(found.ttlSeconds, zone.ttlSeconds);
  // A name that was offered to the pool keeps its old addresses until a member serves.
  if (!isOwn && (addresses ?? []).length === 0) return ttlSeconds;
  if (!isOwn && owner !== null && (owner.cluster !== null || !isSameVm(owner, own))) {
    throw nameTaken(name, own, 'belongs to another VM, pool or cluster');
  }
  if (isOwn && sorted(found.addresses).join() === addresses?.join()
    && (addresses.length === 0 || found.ttlSeconds === zone.ttlSeconds)) return ttlSeconds;
  await confirmState();
  const isWritten = await access.write({
    name, ifOwner: owner?.text ?? null, addresses: addresses ?? [],
    owner: addresses && ownerText({ ...own, serial: (owner?.serial ?? 0) + 1 }),
  });
  if (!isWritten) throw nameNotFree(name, own);
  return ttlSeconds;
}

export const namesOf = ({ mode, settings }: Pool): readonly string[] =>
  (mode === 'deleting' ? [] : settings.names ?? []);

/** A member begins to drain only when every name is known to be without its address. */
export async function publish(
  publisher: Publisher, { members, dns }: PoolState,
): Promise<Publication> {
  const { pool, zones } = publisher;
  const names = namesOf(pool);
  const addresses = sorted(inPhase(members, 'serving').flatMap(({ address }) => address ?? []));
  let [ttlSeconds, problem]: [number, string | null] = [0, null];
  for (const name of dns.names.filter((one) => names.includes(one) || zoneOf(zones.all, one))) {
    try {
      const wanted = names.includes(name) ? addresses : null;
      ttlSeconds = Math.max(ttlSeconds, await write(publisher, name, wanted));
    } catch (error) {
      const { message, detail } = failureOfError(error);
      problem ??= `${message}: ${detail}`;
    }
  }
  if (problem !== null) return { ...dns, problem };
  const atMs = Date.now() + 1_000 * ttlSeconds + msOf(pool.settings.drain);
  return { names, problem, drainedAtMs: Object.fromEntries(
    inPhase(members, 'draining').map(({ token }) => [token, dns.drainedAtMs[token] ?? atMs])) };
}
