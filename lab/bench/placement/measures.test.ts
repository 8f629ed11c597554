import { expect, it } from 'vitest';
import { randomOf } from '../../faults/cells.ts';
import { timeDecisions } from './measures.ts';

it('has ledger entries that placement can read', () => {
  expect(timeDecisions(randomOf(1), 5, 3)).toHaveLength(3);
});
