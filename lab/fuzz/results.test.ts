import { expect, test } from 'vitest';
import { fuzzPage, nextTarget, readOutput, readTypeScriptOutput } from './results.ts';
import type { FuzzLine } from './results.ts';

const output = `#2\tINITED cov: 40 ft: 41\n#9\tNEW    cov: 52 ft: 60
stat::number_of_executed_units: 1200\nstat::peak_rss_mb:              31\n`;

test('a turn that does not end by itself is a crash, with or without words', () => {
  expect(readOutput(output, 0)).toEqual({ inputs: 1200, edges: 52, peakMib: 31, crash: null });
  expect(readOutput(output, null).crash).not.toBeNull();
  expect(readOutput(`thread 'lane' panicked at a.rs:1:2:\noverflow\n${output}`, 77).crash)
    .toBe('panicked at a.rs:1:2: overflow');
});

test('a TypeScript target crashes by an exception, a hang or a full heap', () => {
  expect(readTypeScriptOutput('{"inputs":9,"accepted":7}', '', 0)).toMatchObject({ inputs: 9, accepted: 7, crash: null });
  expect(readTypeScriptOutput('{}', 'a.ts:1\n\nTypeError: a\n  at b', 1).crash).toBe('TypeError: a');
  expect(readTypeScriptOutput('', '', 'SIGXCPU').crash).toBe('it hangs');
  expect(readTypeScriptOutput('', 'FATAL ERROR: heap', 'SIGABRT').crash).toBe('FATAL ERROR: heap');
});

test('the target with the least CPU time is next, and the page hides no crash', () => {
  const lines = ([['a', 30, 0], ['b', 48, 77], ['a', 30, 0]] as const).map(
    ([target, cpuSeconds, exitCode]): FuzzLine =>
      ({ kind: 'fuzz', commit: 'c', seed: 1, target, cpuSeconds, ...readOutput(output, exitCode) }));
  expect([nextTarget(['a', 'b'], lines), nextTarget(['a', 'new'], lines)]).toEqual(['b', 'new']);
  const page = fuzzPage(lines.map((line) => JSON.stringify(line)).join('\n'));
  expect(page).toContain('| **all** | 1.8 | 3,600 | | | 31 | 1 |');
  expect(page).toContain('- b (c): exit 77');
});
