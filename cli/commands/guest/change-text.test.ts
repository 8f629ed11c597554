import { expect, it, vi } from 'vitest';
import { parse } from 'yaml';
import { changeOf } from './change-text.ts';

it.each([
  '', 'null', 'true', '[a, 010, 0x10, no]', '{a: &x [1], b: *x, 1: 2}', '{<<: {a: 1}}',
  '{"a": "b"} # c', '[a,\r\n b]', '[!!str 1]', '[a]\n...\n',
])('reads %j as release 0.2.0 does', (value) => {
  expect(changeOf(`f=${value}`)).toEqual(['f', parse(value)]);
});

it('warns of an unknown tag', () => {
  const warn = vi.fn<(warnings: string[]) => void>();
  expect(changeOf('f=[!x a]', warn)).toEqual(['f', ['a']]);
  expect(warn).toHaveBeenCalledWith(['Unresolved tag: !x']);
});

it.each([
  ['unique at character 8', '{a: 1, a: 2}'], ['only one', '[a]\n---\n[b]'],
  ['100 levels', '['.repeat(60_000)], ['end with a ]', `[${'!x a,'.repeat(200)}`],
  ['Unexpected ,', `[${','.repeat(20_000)}]`], ['Unexpected flow-seq-end', '[a]]'],
])('refuses with "%s"', (reason, value) => {
  expect(() => changeOf(`f=${value}`)).toThrow(reason);
});
