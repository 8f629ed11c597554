import { describe, expect, it } from 'vitest';
import { gib, mib, parseBytes, parseDurationMs, parseRate, rateWarning } from './units.ts';

describe('sizes', () => {
  it.each([['2G', 2 * gib], ['2GiB', 2 * gib], ['2Gi', 2 * gib], [' 2 g ', 2 * gib], ['1.5g', 1.5 * gib],
    ['200MB', 2e8], ['200mb', 2e8], ['1T', 1024 * gib], ['4096', 4096], ['512B', 512], ['0', 0],
  ])('%s is %d bytes', (text, value) => expect(parseBytes(text)).toBe(value));
  it.each(['1,5G', '', 'G', '-1G', '0.4', '2iB', '2Gbit', '1e3', '99999999T'])(
    '%j is refused with an example', (text) => expect(() => parseBytes(text)).toThrow(/like 512M/));
});

describe('rates', () => {
  it.each([['1Gbit', 125e6], ['1Gbit/s', 125e6], ['1Gb/s', 125e6], ['100Mb/s', 12.5e6],
    ['100Mbps', 12.5e6], ['100mbit', 12.5e6], ['100 Mbit/s', 12.5e6], ['8Mibit', mib],
    ['100Mi', 100 * mib], ['100M', 100 * mib], ['12.5MiB/s', 12.5 * mib], ['100MB', 1e8],
    ['100MBps', 1e8], ['100mb/s', 1e8], ['100', 100], ['0', 0], ['none', 0],
  ])('%s is %d bytes per second', (text, value) => expect(parseRate(text)).toBe(value));
  it.each(['0.4', '1bit', '1,5G', 'fast', '100MB/h', '-1'])(
    '%j is refused with an example', (text) => expect(() => parseRate(text)).toThrow(/like 100MB/));
  it.each([['100', /100 bytes per second; for MiB\/s write 100M/], ['100Mb/s', /read as 100Mbit\/s/],
    ['100mb', /read as 100MB\/s/]])('%s gets a warning', (text, warning) =>
    expect(rateWarning(text)).toMatch(warning));
  it.each(['12500000', '0', 'none', '1k', '100MB/s', '1Gbit'])(
    '%s gets none', (text) => expect(rateWarning(text)).toBeNull());
});

describe('durations', () => {
  it.each([['1h30m', 5_400_000], ['1h 30min', 5_400_000], ['10min', 600_000], ['1d', 86_400_000],
    ['90 s', 90_000], ['500ms', 500], ['1.5h', 5_400_000], ['2 hours', 7_200_000], ['90', 90_000],
    ['0.5', 500], ['0', 0],
  ])('%s is %d ms', (text, value) => expect(parseDurationMs(text, 's')).toBe(value));
  it('keeps bare whole milliseconds and refuses a bare fraction', () => {
    expect(parseDurationMs('300', 'ms')).toBe(300);
    expect(() => parseDurationMs('0.5', 'ms')).toThrow(/needs a unit: write 0.5s or 0.5ms/);
  });
  it.each(['1h30', '1M', '', 'soon', '-5s', '1,5h', '1:30', '5 parsecs'])(
    '%j is refused with an example', (text) =>
      expect(() => parseDurationMs(text, 's')).toThrow(/like 500ms/));
});
