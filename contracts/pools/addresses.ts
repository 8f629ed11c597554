/** The addresses of a pool's members, such as `192.0.2.10-192.0.2.29/24`. Pure. */
import { z } from 'zod';
import { bitsOf, parseRange, rangeText, type Range } from '../firewall/ranges.ts';
import { guestAddress } from '../input/vm-request.ts';
import { poolLimits } from './pool.ts';

function parse(text: string): { start: Range; count: number; length: string } | null {
  const [, from = '', to = '', length = ''] = /^([^-/]+)-([^-/]+)\/(\d+)$/.exec(text) ?? [];
  const [start, end] = [parseRange(from), parseRange(to)];
  if (start === null || end?.family !== start.family
    || !guestAddress.safeParse(`${from}/${length}`).success) return null;
  const subnetSize = 1n << BigInt(bitsOf(start.family) - Number(length));
  const [offset, count] = [start.first % subnetSize, end.first - start.first + 1n];
  // On a routed segment each address is its own subnet. Others reserve their first and last.
  const fits = subnetSize === 1n || (offset > 0n && offset + count < subnetSize);
  return fits && count > 0n ? { start, count: Number(count), length } : null;
}

export const addressRangeField = z.string('the first and the last of some host addresses of one '
  + 'subnet, and its prefix length, e.g. 192.0.2.10-192.0.2.29/24')
  .max(100).refine((text) => parse(text) !== null);

/** Members are numbered from 1 to this. */
export const slotCountOf = (addresses: string | undefined): number =>
  Math.min(poolLimits.slotCountMax, parse(addresses ?? '')?.count ?? Infinity);

/** With its prefix length. */
export function addressOfSlot(addresses: string | undefined, slot: number): string | undefined {
  const range = parse(addresses ?? '');
  if (range === null) return undefined;
  const { start, length } = range;
  return `${rangeText({ ...start, first: start.first + BigInt(slot - 1) })}/${length}`;
}
