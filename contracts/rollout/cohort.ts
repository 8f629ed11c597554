/**
 * Stable cohorts. Hosts are ranked by a hash of their name, and a cohort is a prefix of that
 * ranking. Its size is therefore exact, and a larger cohort contains every smaller one.
 */

/** FNV-1a, then a finalizer, because host names often differ only in their last character. */
function hash(text: string): number {
  let value = 0x811c9dc5;
  for (let at = 0; at < text.length; at += 1) {
    value = Math.imul(value ^ text.charCodeAt(at), 0x01000193);
  }
  value = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  value = Math.imul(value ^ (value >>> 13), 0xc2b2ae35);
  return (value ^ (value >>> 16)) >>> 0;
}

/** Another `seed` gives another order, so that the same host is not always first. */
export const ranked = <Name extends string>(hosts: readonly Name[], seed: string): Name[] => hosts
  .map((host) => ({ host, rank: hash(`${seed}/${host}`) }))
  .toSorted((a, b) => a.rank - b.rank || (a.host < b.host ? -1 : 1)).map(({ host }) => host);

export const cohortSize = (hostCount: number, percent: number): number =>
  Math.ceil(hostCount * percent / 100);

/** Splits ranked hosts into one canary, then the hosts that each percentage adds. */
export function splitIntoWaves<T>(hosts: readonly T[], percents: readonly number[]): T[][] {
  const ends = [1, ...percents.map((percent) => cohortSize(hosts.length, percent))];
  return ends.map((end, index) => hosts.slice(ends[index - 1] ?? 0, end))
    .filter((wave) => wave.length > 0);
}
