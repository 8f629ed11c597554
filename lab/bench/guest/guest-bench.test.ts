import { expect, it } from 'vitest';
import { mib } from '../../../contracts/units.ts';
import { guestPagesOf } from './huge-pages.ts';
import { summariseGuests, tellGuestSummary, type GuestEngine, type GuestRecord } from './summary.ts';

const mapping = (rights: string, fieldsMib: Record<string, number>): string =>
  `7f1a00000000-7f1a10000000 ${rights} 00000000 00:00 0\n${
    Object.entries(fieldsMib).map(([name, size]) => `${name}:   ${size * 1024} kB\n`).join('')}`;
const notTheGuest = mapping('rwxp', { Size: 256, Rss: 200, AnonHugePages: 200 })
  + mapping('rw-p', { Size: 512, Rss: 300, AnonHugePages: 300 });

it.each([['rw-p', 'AnonHugePages'], ['rw-s', 'ShmemPmdMapped']])('counts only the guest in %s memory', (rights, field) => {
  const smaps = notTheGuest + mapping('rw-p', { Size: 256, Rss: 1 }) + mapping(rights, { Size: 256, Rss: 100, [field]: 40 });
  expect(guestPagesOf(smaps, 256 * mib)).toEqual({ residentBytes: 100 * mib, hugePageShare: 0.4 });
});

it('gives no share for memory that it did not find', () => {
  expect(() => guestPagesOf(notTheGuest, 256 * mib)).toThrow(/no mapping/);
});

it("divides the product's medians by plain QEMU's", () => {
  const runs = (engine: GuestEngine, speeds: number[]): GuestRecord[] => speeds.map((speed, run) => ({
    engine, run, memoryPagesPerSecond: speed, diskBytesPerSecond: speed + 100, networkBytesPerSecond: 50,
    residentBytes: mib, hugePageShare: 1,
  }));
  const summary = summariseGuests([...runs('direct', [500, 80, 90]), ...runs('qemu', [100, 1, 110])]);
  expect(summary.engines.direct.memoryPagesPerSecond).toEqual({ median: 90, min: 80, max: 500 });
  expect(tellGuestSummary(summary)).toMatch(/^ratio +0.900 +0.950 +1.000$/m);
});
