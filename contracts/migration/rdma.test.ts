import { describe, expect, it } from 'vitest';
import { chosenRdma, formatRdma } from './rdma.ts';

describe('writes past the lanes', () => {
  it('need a move that asks and a host that allows them', () => {
    expect(chosenRdma({ wanted: undefined, allowed: 'verbs', host: 'h1' })).toBeNull();
    expect(chosenRdma({ wanted: false, allowed: null, host: 'h1' })).toBeNull();
    expect(chosenRdma({ wanted: true, allowed: 'verbs', host: 'h1' })).toBe('verbs');
    expect(() => chosenRdma({ wanted: true, allowed: null, host: 'h1' }))
      .toThrow(/not encrypted, and h1 does not allow it/);
  });

  it('are told with what they lack', () => {
    expect(formatRdma({ network: 'verbs', bytes: 2 ** 30, problem: null }))
      .toBe('1 GiB over verbs, NOT encrypted');
    expect(formatRdma({ network: 'tcp', bytes: 0, problem: 'the target does not allow it' }))
      .toBe('0 B over tcp; the rest over the lanes: the target does not allow it');
  });
});
