/**
 * The uids that a host gives its QEMU processes. An account whose subordinate range (/etc/subuid,
 * /etc/subgid) contains one can become that user and read the VM's memory and disks.
 */
import { existsSync, readFileSync } from 'node:fs';

/** One uid per VM; no host runs more VMs than this. */
export const vmUidCount = 1_000;

/** Above login and systemd's dynamic users (to 65535), below useradd's subordinate ids (100000). */
export const defaultUidBase = 70_000;

export interface SubordinateRange {
  readonly file: string;
  readonly account: string;
  readonly first: number;
  readonly count: number;
}

/** A VM's group id equals its uid, so both files count. */
export const readSubordinateRanges = (
  files: readonly string[] = ['/etc/subuid', '/etc/subgid'],
): SubordinateRange[] => files.filter((file) => existsSync(file)).flatMap((file) =>
  [...readFileSync(file, 'utf8').matchAll(/^([^#:\s]+):(\d+):(\d+)\s*$/gm)].map(
    ([, account = '', first, count]) =>
      ({ file, account, first: Number(first), count: Number(count) })));

/** Root can become any user anyway. */
const overlapping = (uidBase: number, ranges: readonly SubordinateRange[]): SubordinateRange[] =>
  ranges.filter(({ account, first, count }) => account !== 'root' && account !== '0'
    && first < uidBase + vmUidCount && uidBase < first + count);

/** Returns the lowest `uidBase`, from the default on, that overlaps no subordinate range. */
export function freeUidBase(ranges: readonly SubordinateRange[]): number {
  let uidBase = defaultUidBase;
  for (;;) {
    const [range] = overlapping(uidBase, ranges);
    if (range === undefined) return uidBase;
    uidBase = range.first + range.count;
  }
}

/** Describes the overlap of the VM uids with a subordinate range; null if there is none. */
export function uidRangeProblem(
  uidBase: number, ranges: readonly SubordinateRange[],
): string | null {
  const [range] = overlapping(uidBase, ranges);
  if (range === undefined) return null;
  return `uids ${uidBase} to ${uidBase + vmUidCount - 1} overlap the range of ${range.account} in `
    + `${range.file} (${range.first} to ${range.first + range.count - 1}), so that account can `
    + `read the memory and disks of VMs. Drain the host and set uidBase to ${freeUidBase(ranges)}`
    + ', then reboot it, because the old uids stay blocked from the network until then';
}
