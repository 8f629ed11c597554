import { describe, expect, it } from 'vitest';
import { rateOfTrace } from './shape.ts';

describe('a trace of a link', () => {
  it('carries a packet a line, on average over its period', () => {
    // Three packets in two milliseconds.
    expect(rateOfTrace('1\n1\n2\n')).toBe(3 * 1504 * 500);
  });

  it.each(['', '0\n', '2\n1\n', '1.5\n', 'fast\n'])('is no such thing: %j', (text) => {
    expect(() => rateOfTrace(text)).toThrow('--trace');
  });
});
