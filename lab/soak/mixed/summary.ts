/** Judges the rounds of a mixed load, and prints the result. Pure. */
import { tableRow } from '../../../lib/table.ts';
import { boundFor, figure, growthOfOne, readingsMin, type Growth } from '../growth.ts';
import { expectationOf } from './places.ts';
import type { MixedReading } from './readings.ts';
import type { RoundRecord } from './run.ts';
import { noCounts, operationKinds, type Counts } from './tally.ts';

/** The retention and the heaps fill for about a quarter of an hour, and the later half counts. */
const filledRunMsMin = 30 * 60_000;

interface MixedGrowth extends Omit<Growth, 'perMove' | 'verdict'> {
  readonly pid: number | undefined;
  readonly perRound: number | null;
  readonly perRoundMax: number;
  /** What ends a growth by design. */
  readonly bound: string | undefined;
  readonly verdict: Growth['verdict'] | 'by design';
}

export interface MixedSummary {
  readonly minutes: number;
  readonly rounds: number;
  readonly operations: Counts;
  readonly violations: readonly string[];
  readonly grows: readonly string[];
  readonly growth: readonly MixedGrowth[];
  readonly verdict: 'passed' | 'failed' | 'too short';
}

type Series = readonly (MixedReading & { readonly round: number })[];

function judge(series: Series, elapsedMs: number): MixedGrowth {
  const { who, pid, what } = series[0]!;
  const [{ design, noise, ceiling, fills }, usual] = [expectationOf(who), boundFor(who, what)];
  const allowed = design?.perRound[what];
  const { perMove: perRound, ...growth } = growthOfOne(
    series.map(({ round, value }) => ({ who, what, life: '', moves: round, value })),
    { ...usual, noise: noise?.[what] ?? usual.noise });
  const isFilling = elapsedMs < filledRunMsMin
    && (fills === true || what === 'memoryBytes' || what === 'points');
  const isAllowed = growth.verdict === 'grows' && (perRound ?? 0) <= (allowed ?? 0);
  const ofSlope = isFilling ? 'too short' : isAllowed ? 'by design' : growth.verdict;
  return {
    who, pid, what, ...growth, perRound, perRoundMax: allowed ?? usual.perMove,
    bound: allowed === undefined ? undefined : design?.bound,
    verdict: growth.largest > (ceiling?.[what] ?? Infinity) ? 'grows' : ofSlope,
  };
}

const nameOf = ({ who, pid, what }: MixedGrowth | MixedReading): string =>
  `${who}${pid === undefined ? '' : ` ${pid}`}: ${what}`;

/** Leaves out short-lived processes, which count only in the number of processes. */
function seriesOf(records: readonly RoundRecord[]): Series[] {
  const all = records.flatMap(({ round, readings }) => readings.map((one) => ({ ...one, round })));
  const countMin = Math.min(2 * readingsMin, all.at(-1)?.round ?? 0);
  return [...Map.groupBy(all, nameOf).values()].filter(({ length }) => length >= countMin);
}

export function summariseMixed(records: readonly RoundRecord[]): MixedSummary {
  const operations = noCounts();
  for (const record of records) {
    for (const kind of operationKinds) {
      operations[kind].succeeded += record.operations[kind].succeeded;
      operations[kind].failed += record.operations[kind].failed;
    }
  }
  const violations = [
    ...records.flatMap((one) => one.violations.map((what) => `round ${one.round}: ${what}`)),
    ...operationKinds.filter((kind) => operations[kind].succeeded + operations[kind].failed === 0)
      .map((kind) => `${kind} never ran`),
  ];
  const elapsedMs = records.at(-1)?.elapsedMs ?? 0;
  const growth = seriesOf(records).map((series) => judge(series, elapsedMs));
  const grows = growth.filter(({ verdict }) => verdict === 'grows').map(nameOf);
  const isJudged = growth.length > 0 && growth.every(({ verdict }) => verdict !== 'too short');
  return {
    minutes: Math.round(elapsedMs / 6_000) / 10, rounds: records.length, operations, violations,
    grows, growth,
    verdict: violations.length + grows.length > 0 ? 'failed' : isJudged ? 'passed' : 'too short',
  };
}

export const roundText = ({ round, elapsedMs, operations, violations }: RoundRecord): string => [
  `round ${round} ended after ${(elapsedMs / 60_000).toFixed(1)} min: ${
    Object.values(operations).reduce((sum, { succeeded }) => sum + succeeded, 0)} operations`,
  ...violations.map((what) => `    ! ${what}`),
].join('\n');

const growthText = (one: MixedGrowth): string => tableRow([
  nameOf(one), `${figure(one.first)} → ${figure(one.last)}`,
  one.perRound === null ? '-' : `${Number(one.perRound.toPrecision(2))} a round`,
  one.bound === undefined ? one.verdict : `${one.verdict} (bound: ${one.bound})`,
], { widths: [60, 20, 18] });

export const summaryText = (summary: MixedSummary): string => [
  ...summary.growth.map(growthText),
  Object.entries(summary.operations).map(([kind, { succeeded, failed }]) =>
    `${kind} ${succeeded}${failed === 0 ? '' : ` (${failed} failed)`}`).join(', '),
  ...[...summary.violations, ...summary.grows.map((name) => `${name} grows`)]
    .map((what) => `! ${what}`),
  `${summary.rounds} rounds in ${summary.minutes} min: ${summary.verdict}`,
].join('\n');
