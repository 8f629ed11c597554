import { describe, expect, it } from 'vitest';
import { commandOf, seriesPages, withOverview } from './kept-series.ts';

const figure = (median: number): object => ({ median, min: median / 2, max: median * 2 });
const series = (command: string, totalMs: number): string => JSON.stringify({
  command, date: '2026-01-02', commit: 'abc', machine: '2 cores', engines: [
    { engine: 'direct', runs: 3, completed: 3, linkLate: 0, figures: {
      // A summary has more figures than are kept.
      totalMs: figure(totalMs), wireBytes: figure(2_000_000), rounds: figure(4) } },
    { engine: 'qemu', runs: 3, completed: 0, linkLate: 1, figures: {} },
  ],
});

describe('kept series', () => {
  it('are known by what was asked for, not by where the results went', () => {
    expect(commandOf(['migrate', '--runs', '3', '--json', '--out', 'x.jsonl', '--keep']))
      .toBe('migrate --runs 3');
  });

  it('become a page with a chart each; of a command the last one counts', () => {
    const pages = seriesPages(
      `${series('migrate', 1000)}\n${series('migrate --runs 9', 3000)}\n${series('migrate', 2000)}\n`);
    expect(Object.keys(pages)).toEqual(['docs/measurements/moves.md',
      'docs/measurements/moves-1.svg', 'docs/measurements/moves-2.svg']);
    const page = pages['docs/measurements/moves.md'] ?? '';
    expect(page).toContain('| direct | 3 of 3 | 2.00 s (1.00 s to 4.00 s) | - |');
    expect(page).toContain('| qemu | 0 of 2 | - |');
    expect(page).not.toContain('1.00 s (0.50 s');
  });

  it('lead with the time from the request, if it was recorded', () => {
    const page = seriesPages(series('migrate', 1000).replace('"rounds"', '"wholeMs"'))['docs/measurements/moves.md'];
    expect(page).toContain('| engine | good runs | request to end | transfer time |');
  });

  it('are summed up between the marks of a page, beside the best peer of the same move', () => {
    const row = (engine: string, totalMs: number): object =>
      ({ engine, runs: 1, completed: 1, linkLate: 0, figures: { totalMs: figure(totalMs) } });
    const trips = JSON.stringify({ ...JSON.parse(series('return', 0)) as object, engines: [
      row('direct, back', 1000), row('qemu, there', 2000), row('qemu, back', 8000),
      row('qemu-multifd, back', 4000),
    ] });
    const marked = '<!-- generated from measurements/moves.jsonl -->\nstale\n<!-- end -->';
    const page = withOverview(`before\n${marked}\nafter`, trips);
    expect(page).toMatch(/^before\n.*\| back \| 1 of 1 \| 1.00 s \(0.25\) \| - .*\nafter$/s);
    expect(page).not.toContain('stale');
    expect(withOverview(page, trips)).toBe(page);
    expect(() => withOverview('a page without marks', trips)).toThrow('<!-- end -->');
  });

  it('draw each bar to the scale of its panel, and say where there is none', () => {
    const chart = seriesPages(series('migrate', 1000))['docs/measurements/moves-1.svg'] ?? '';
    // Half of the longest run, which fills the width.
    expect(chart).toMatch(/<rect x="\d+" y="\d+" width="200" height="12"/);
    expect(chart).toContain('no good run');
  });
});
