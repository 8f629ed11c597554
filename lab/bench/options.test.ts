import { expect, test, vi } from 'vitest';
import { milliseconds, minutes, rate, seconds } from './options.ts';

test.each([
  [rate, '100Mbit', 12_500_000], [rate, '1Gbps', 125_000_000], [rate, '125MB/s', 125_000_000],
  [rate, '1M', 1_048_576], [rate, '0', 0], [rate, 'max', Infinity], [rate, 'none', Infinity],
  [milliseconds, '20', 20], [milliseconds, '0.25ms', 0.25], [milliseconds, '1.5s', 1_500],
  [seconds, '35', 35], [seconds, '35s', 35], [seconds, '2min', 120],
  [minutes, '10', 10], [minutes, '2h', 120], [minutes, '30s', 0.5],
])('%o reads %s as %d', (parse, text, value) => {
  expect(parse(text)).toBe(value);
});

test('reads Mb as bytes, with a warning', () => {
  const warn = vi.spyOn(console, 'warn').mockReturnValue();
  expect(rate('100Mb/s')).toBe(100_000_000);
  expect(warn).toHaveBeenCalledWith(expect.stringContaining('read as 100MB/s'));
  warn.mockRestore();
});

test.each([
  [rate, 'fast'], [milliseconds, '-1'], [seconds, '0'], [seconds, '1500ms'], [minutes, 'soon'],
])('%o refuses %s with an example', (parse, text) => {
  expect(() => parse(text)).toThrow(/like \d/);
});
