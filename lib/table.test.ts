import { expect, test } from 'vitest';
import { markdownTable, tableRow, textTable } from './table.ts';

test('columns are as wide as their widest cell, and lines have no trailing space', () => {
  expect(textTable([['vm', 'ms', 'note'], ['database', 1250, '']], { right: [1] }))
    .toEqual(['vm          ms  note', 'database  1250']);
});

test('a row with fixed widths keeps a cell that is too long', () => {
  expect(tableRow(['database', 7], { widths: [4, 3], right: [1] })).toBe('database    7');
});

test('a Markdown table escapes the column separator', () => {
  expect(markdownTable(['', 'value'], [['a|b', 1]]))
    .toEqual(['| | value |', '|---|---|', '| a\\|b | 1 |']);
});
