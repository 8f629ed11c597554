/** The protocol as built, in every interleaving within bounds. */
import { describe, expect, test } from 'vitest';
import { decide } from '../../runners/ownership/decide.ts';
import { explore } from './explorer.ts';

const small = {
  hosts: 2, epochMax: 3, writeMax: 1, moveMax: 2, crashMax: 1, postCopy: true, created: false,
  stateMax: 2_000_000,
};

describe('explorer', () => {
  test('a VM that was just created', () => {
    const { violation, trace, states } = explore(decide, { ...small, created: true });
    expect({ violation, trace }).toEqual({ violation: null, trace: [] });
    expect(states).toBeGreaterThan(50_000);
  }, 180_000);

  test('an offline migration, also of a VM that never ran', () => {
    const { violation, trace, ledgerSteps } = explore(decide, {
      ...small, offline: true, postCopy: false, created: true, epochMax: 3, moveMax: 1 });
    expect({ violation, trace }).toEqual({ violation: null, trace: [] });
    expect(ledgerSteps['desire']).toBeGreaterThan(0);
  }, 180_000);

  test('three hosts', () => {
    const { violation, trace, states } = explore(decide, {
      ...small, hosts: 3, epochMax: 3, moveMax: 1, crashMax: 1,
    });
    expect({ violation, trace }).toEqual({ violation: null, trace: [] });
    expect(states).toBeGreaterThan(50_000);
  }, 300_000);
});
