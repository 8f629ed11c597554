import { describe, expect, it } from 'vitest';
import { judge } from '../../lab/histories/history-run.ts';
import type { Operation } from '../../lab/histories/workload.ts';

const operation = (
  kind: Operation['kind'], value: boolean, callNs: number, returnNs: number | null,
): Operation => ({ client: callNs, vm: 'a', kind, value, callNs, returnNs });

describe('the judge of histories', { timeout: 120_000 }, () => {
  it('accepts what one order explains, also of a write that was never answered', async () => {
    expect(await judge([
      operation('write', true, 1, null), operation('read', false, 2, 3), operation('read', true, 4, 5),
    ], null)).toBe('linearizable');
  });

  it('finds a read that is older than another one before it', async () => {
    expect(await judge([
      operation('write', true, 1, null), operation('read', true, 2, 3), operation('read', false, 4, 5),
    ], null)).toBe('violated');
  });
});
