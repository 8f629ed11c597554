/** The runs of `npm run bench -- link`, summed up. Pure. */
import { z } from 'zod';
import { quantile } from '../../../lib/quantile.ts';
import type { LinkContender, LinkSample } from './series.ts';

/** One line of the results. */
export interface LinkRecord extends LinkSample {
  readonly contender: LinkContender;
  readonly lanes: number;
  /** Of each lane, where a number was asked for. */
  readonly connections: number | null;
  readonly run: number;
  /** Why the link was not what it was to be; null: it was. */
  readonly distrust: string | null;
}

/** What only some contenders say; see `LinkSample`. */
const details = z.object({
  jain: z.number(), foregroundMsP50: z.number(), foregroundMsP99: z.number(),
  connectionCount: z.number(), foundAfterSeconds: z.number(), jitterMs: z.number(),
  lostPart: z.number(),
}).partial();

/** Medians of one contender with so many lanes and connections. */
export const linkFigure = details.extend({
  contender: z.string(), lanes: z.int(), connections: z.int().nullable(), runs: z.int(),
  bytesPerSecond: z.number(), bytesPerSecondMin: z.number(), bytesPerSecondMax: z.number(),
  cpuSecondsPerGigabyte: z.number(), reason: z.string().optional(),
  /** Why the first of its runs does not count, where none does; else null. */
  distrust: z.string().nullable(),
  /** Its median to that of iperf3 with as many streams as it has lanes; null without one. */
  ofIperf3: z.number().nullable(),
});
export type LinkFigure = z.infer<typeof linkFigure>;

/** "tls, 2 lanes", or "tls, 2 lanes × 8" with so many connections each. */
export const nameOf = (
  { contender, lanes, connections }: Pick<LinkFigure, 'contender' | 'lanes' | 'connections'>,
): string => `${contender}, ${lanes} lane${lanes === 1 ? '' : 's'}`
  + (connections === null ? '' : ` × ${connections}`);

const median = (values: readonly number[]): number => Number(quantile(values, 0.5).toPrecision(5));
const ratesOf = (group: readonly LinkRecord[]): number[] =>
  group.map(({ bytesPerSecond }) => Math.round(bytesPerSecond));

/** Medians of the runs that count; of a contender that has none, those of the others, marked. */
export function summariseLink(records: readonly LinkRecord[]): LinkFigure[] {
  const trusted = new Set(records.filter(({ distrust }) => distrust === null).map(nameOf));
  const groups = Map.groupBy(
    records.filter((record) => record.distrust === null || !trusted.has(nameOf(record))), nameOf);
  return [...groups.values()].flatMap((group) => {
    if (group[0] === undefined) return [];
    const { contender, lanes, connections, distrust } = group[0];
    const peer = groups.get(nameOf({ contender: 'iperf3', lanes, connections: null }));
    const rates = ratesOf(group);
    const reasons = [...new Set(group.flatMap(({ reason }) => reason ?? []))];
    return [{
      contender, lanes, connections, runs: group.length, bytesPerSecond: median(rates),
      bytesPerSecondMin: Math.min(...rates), bytesPerSecondMax: Math.max(...rates),
      cpuSecondsPerGigabyte: median(group.map((record) => record.cpuSecondsPerGigabyte)),
      distrust,
      ofIperf3: peer === undefined ? null
        : Number((median(rates) / median(ratesOf(peer))).toFixed(3)),
      ...(reasons.length === 0 ? {} : { reason: reasons.join(', ') }),
      ...Object.fromEntries(details.keyof().options.flatMap((name) => {
        const values = group.flatMap((record) => record[name] ?? []);
        return values.length === 0 ? [] : [[name, median(values)] as const];
      })),
    }];
  });
}
