import { expect, test } from 'vitest';
import { medianOfKnown, quantile } from './quantile.ts';

test('takes the nearest rank of unsorted values', () => {
  const values = [40, 5, 100, 20];
  const quantiles = [0, 0.5, 0.6, 0.99, 1];
  expect(quantiles.map((q) => quantile(values, q))).toEqual([5, 20, 40, 100, 100]);
  expect(quantiles.map((q) => quantile(values, q, 'upper'))).toEqual([5, 40, 40, 100, 100]);
  expect(quantile([], 0.5)).toBe(0);
});

test('leaves out what was not measured', () => {
  expect(medianOfKnown([null, 3, undefined, 1, 2])).toBe(2);
  expect(medianOfKnown([null])).toBeNull();
});
