/** How much of a guest's memory its QEMU maps with transparent huge pages. Pure. */
import { CodedError } from '../../../contracts/failures.ts';
import { ratio } from '../table.ts';

export interface GuestPages {
  readonly residentBytes: number;
  /** Of the resident bytes, from 0 to 1. */
  readonly hugePageShare: number;
}

const bytesOf = (mapping: string, field: string): number =>
  Number(new RegExp(`^${field}: +(\\d+) kB`, 'm').exec(mapping)?.[1] ?? 0) * 1024;

/**
 * Reads QEMU's /proc/PID/smaps. Anonymous guest memory has no name there, so it is found by its
 * size. The totals of the process would include TCG's code buffer, which has huge pages too.
 */
export function guestPagesOf(smaps: string, memoryBytes: number): GuestPages {
  const [memory] = smaps.split(/^(?=[\da-f]+-[\da-f]+ )/m)
    .filter((mapping) => /^\S+ rw-/.test(mapping) && bytesOf(mapping, 'Size') === memoryBytes)
    .toSorted((one, other) => bytesOf(other, 'Rss') - bytesOf(one, 'Rss'));
  if (memory === undefined) {
    throw new CodedError('internal', `QEMU has no mapping of the guest's ${memoryBytes} bytes`);
  }
  const residentBytes = bytesOf(memory, 'Rss');
  const hugeBytes = bytesOf(memory, 'AnonHugePages') + bytesOf(memory, 'ShmemPmdMapped');
  return { residentBytes, hugePageShare: ratio(hugeBytes, residentBytes) };
}
