/** Draws one graph with uPlot, which is loaded only on the pages that have graphs. */
import uPlot from 'uplot';
import { unitTexts, type Graph } from '../../contracts/monitoring/graphs.ts';
import type { UsageStep } from '../../contracts/monitoring/usage.ts';

const height = 170;
const powersOfTwo = Array.from({ length: 60 }, (_, power) => 2 ** power);
const decimals = [1, 10, 100, 1_000].flatMap((base) => [base, 2 * base, 5 * base]);
const minutes = [1 / 6, 0.5, 1, 2, 5, 10, 30, ...powersOfTwo.map((hours) => 60 * hours)];

/** The distances between an axis's labels, and its least top, which keeps noise flat. */
const scales: Record<Graph['unit'], { readonly incrs: number[]; readonly topMin: number }> = {
  percent: { incrs: decimals, topMin: 10 }, count: { incrs: decimals, topMin: 1 },
  size: { incrs: powersOfTwo, topMin: 1_024 }, rate: { incrs: powersOfTwo, topMin: 1_024 },
  time: { incrs: [...decimals, ...minutes.map((count) => count * 60_000)], topMin: 1_000 },
};

function tickText(atMs: number): string {
  const time = new Date(atMs);
  return time.toLocaleString(undefined, time.getHours() + time.getMinutes() === 0
    ? { month: 'short', day: 'numeric' } : { timeStyle: 'short' });
}

/** A value between two gaps has no line, so it gets a dot. */
const loneIndices = (values: readonly (number | null)[]): number[] => values.flatMap((value, at) =>
  (value !== null && values[at - 1] == null && values[at + 1] == null ? at : []));

/** The colours are those of the legend beside `box`. Returns a function that removes the plot. */
export function plot(
  box: HTMLElement, { unit, lines }: Graph, steps: readonly UsageStep[],
  onPoint: (step: UsageStep | undefined) => void,
): () => void {
  const style = getComputedStyle(box);
  const keys = box.parentElement!.querySelectorAll('.key');
  const values = lines.map(([, measure]) => steps.map((step) => step[measure] ?? null));
  const { incrs, topMin } = scales[unit];
  const axis = {
    stroke: () => style.color, ticks: { show: false },
    grid: { stroke: () => style.borderTopColor, width: 1 },
  };
  const chart = new uPlot({
    width: box.clientWidth, height, ms: 1, legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: 'usage' } },
    scales: { y: { range: (_, _min, max) => [0, 1.05 * Math.max(max, topMin)] } },
    axes: [
      { ...axis, size: 28, gap: 9, space: 64, values: (_, ticks) => ticks.map(tickText) },
      { ...axis, size: 78, space: 24, incrs, values: (_, ticks) => ticks.map(unitTexts[unit]) },
    ],
    series: [{}, ...values.map((line, index): uPlot.Series => {
      const stroke = (): string => getComputedStyle(keys[index]!).color;
      return {
        stroke, width: 1.75, dash: index === 0 ? [] : [5, 3],
        points: { show: false, fill: stroke, filter: loneIndices(line) },
      };
    })],
    hooks: { setCursor: [({ cursor }) => onPoint(steps[cursor.idx ?? -1])] },
  }, [steps.map(({ atMs }) => atMs), ...values], box);
  const observer = new ResizeObserver(() => chart.setSize({ width: box.clientWidth, height }));
  observer.observe(box);
  return () => {
    observer.disconnect();
    chart.destroy();
  };
}
