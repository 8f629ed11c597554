/** Medians, spreads and ratios of a series of runs. Pure. */
import { quantile } from '../../lib/quantile.ts';
import type { EngineName, TotalPartsMs, WholePartsMs } from './engine.ts';
import type { RunRecord } from './measure.ts';

/** Figures that are compared. */
export const comparedFigures = [
  'wholeMs', 'serviceMs', 'totalMs', 'downtimeMs', 'outsideGapMsMax', 'redisGapMsMax',
  'restingGapMsP99', 'wireBytes', 'cpuSeconds', 'rounds',
] as const;
type Figure = (typeof comparedFigures)[number];

/** Of the good runs of one engine. */
export interface FigureSummary {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}
export interface EngineSummary {
  readonly engine: EngineName;
  readonly runs: number;
  readonly completed: number;
  /** Completed for the VMM, but the guest did not verify. */
  readonly damaged: number;
  readonly failed: number;
  /** Not counted: the link emulator did not keep up. */
  readonly linkLate: number;
  /** Medians of the parts. */
  readonly totalPartsMs: Partial<TotalPartsMs>;
  readonly wholePartsMs: Partial<WholePartsMs>;
  readonly figures: Readonly<Partial<Record<Figure, FigureSummary>>>;
}

export const spreadOf = (values: readonly number[]): FigureSummary =>
  ({ median: quantile(values, 0.5), min: Math.min(...values), max: Math.max(...values) });

function summarise(engine: EngineName, runs: readonly RunRecord[]): EngineSummary {
  const good = runs.filter((run) => run.guestVerified && run.outcome === 'completed');
  const figures: Partial<Record<Figure, FigureSummary>> = {};
  for (const name of comparedFigures) {
    const values = good.map((run) => run[name]).filter((value) => value !== null);
    if (values.length > 0) figures[name] = spreadOf(values);
  }
  const having = (outcome: RunRecord['outcome']): number =>
    runs.filter((run) => run.outcome === outcome).length;
  const [damaged, linkLate] = [having('guest-damaged'), having('link-late')];
  return {
    engine, runs: runs.length, completed: good.length, damaged, linkLate,
    failed: runs.length - good.length - damaged - linkLate,
    totalPartsMs: partMedians(good.map((run) => run.totalPartsMs)),
    wholePartsMs: partMedians(good.map((run) => run.wholePartsMs)), figures,
  };
}

function partMedians<Parts extends object>(runs: readonly (Parts | null)[]): Partial<Parts> {
  const parts = runs.filter((part) => part !== null);
  const names = Object.keys(parts[0] ?? {}) as (keyof Parts)[];
  return Object.fromEntries(names.map((name) =>
    [name, quantile(parts.map((part) => Number(part[name])), 0.5)])) as Partial<Parts>;
}

/** direct's median over the peer's, per figure; below 1 is better. */
export type Ratios = Readonly<Partial<Record<Figure, number>>>;

/** Last line of the benchmark. `bestPeer` is the lowest median of any peer, per figure. */
export interface BenchSummary {
  readonly msg: 'summary';
  readonly engines: readonly EngineSummary[];
  readonly ratios: Readonly<Partial<Record<EngineName, Ratios>>>;
  readonly bestPeer: Readonly<Partial<Record<Figure, { engine: EngineName; ratio: number }>>>;
  readonly shortfall: string | null;
}

/** Fails the benchmark's step in a release. */
export const withoutGoodRun = (absent: { readonly engine: string } | undefined): string | null =>
  (absent === undefined ? null : `no run of ${absent.engine} succeeded`);

/** Sums a series up; the ratios are empty when `direct` was not among the engines. */
export function summariseRuns(runs: readonly RunRecord[]): BenchSummary {
  const names = [...new Set(runs.map((run) => run.engine))];
  const engines = names.map(
    (name) => summarise(name, runs.filter((run) => run.engine === name)));
  const direct = engines.find((summary) => summary.engine === 'direct');
  const peers = engines.filter((summary) => summary.engine !== 'direct');
  const ratios: Partial<Record<EngineName, Ratios>> = {};
  const bestPeer: Partial<Record<Figure, { engine: EngineName; ratio: number }>> = {};
  for (const figure of comparedFigures) {
    const own = direct?.figures[figure]?.median;
    if (own === undefined) continue;
    let best: { engine: EngineName; median: number } | null = null;
    for (const peer of peers) {
      const median = peer.figures[figure]?.median;
      if (median === undefined || median === 0) continue;
      ratios[peer.engine] = { ...ratios[peer.engine], [figure]: ratioOf(own, median) };
      if (best === null || median < best.median) best = { engine: peer.engine, median };
    }
    if (best !== null) bestPeer[figure] = { engine: best.engine, ratio: ratioOf(own, best.median) };
  }
  const shortfall = withoutGoodRun(engines.find(({ completed }) => completed === 0));
  return { msg: 'summary', engines, ratios, bestPeer, shortfall };
}

const ratioOf = (own: number, other: number): number => Number((own / other).toFixed(3));
