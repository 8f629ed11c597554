/** Retention tiers as an operator writes them. */
import { retentionLimits, type Tier, type Tiers } from '../../contracts/recovery/retention.ts';
import { intervalText, invalid, readDurationMs } from '../parse.ts';

const [hourMs, dayMs] = [3_600_000, 86_400_000];

/** `NAME:COUNT` keeps a point of each of the last COUNT intervals. */
const rotations = new Map<string, Omit<Tier, 'keepMs'>>([
  ['hourly', { everyMs: hourMs }], ['daily', { everyMs: dayMs }],
  ['weekly', { everyMs: 7 * dayMs, calendar: 'week' }],
  ['monthly', { everyMs: 30 * dayMs, calendar: 'month' }],
  ['yearly', { everyMs: 365 * dayMs, calendar: 'year' }],
]);

/** Months and years have their greatest length, so that no point goes early. */
function readSpanMs(text: string, option: string): number {
  const [, count, unit = ''] = /^(\d{1,4}) ?(mo|months?|y|years?)$/.exec(text) ?? [];
  if (count !== undefined) return Number(count) * (unit.startsWith('y') ? 366 : 31) * dayMs;
  return /^\d.*[a-z]/i.test(text) && !/\dM$/.test(text)
    ? readDurationMs({ text, option, bareUnit: 's' }) : Number.NaN;
}

function readTier(text: string, option: string): Tier {
  const [every = '', ...rest] = text.split(':').map((part) => part.trim());
  const keep = rest.length === 1 ? rest.join() : '';
  const rotation = rotations.get(every);
  if (rotation !== undefined) {
    return { ...rotation, keepMs: /^\d{1,4}$/.test(keep) ? Number(keep) * rotation.everyMs : 0 };
  }
  const everyMs = every === 'all' ? 0 : readSpanMs(every, option);
  return { everyMs, keepMs: readSpanMs(keep, option) };
}

/** Parses tiers such as "all:1h,1min:24h,daily:30,monthly:12". */
export function readRetention(text: string, option: string): Tiers {
  const tiers = text.split(',').map((tier) => readTier(tier, option));
  const grows = tiers.every(({ everyMs, keepMs }, at) => {
    const finer = tiers[at - 1];
    return finer === undefined ? everyMs === 0 && keepMs >= retentionLimits.keepMsMin
      : everyMs > finer.everyMs && keepMs > finer.keepMs && keepMs >= everyMs;
  });
  if (grows && tiers.length <= retentionLimits.tierCountMax) return tiers;
  throw invalid(text, `${option} takes up to ${retentionLimits.tierCountMax} tiers such as `
    + 'all:1h,1h:7d,1d:6mo or all:1h,daily:7,weekly:4,monthly:12,yearly:7. The first is all:5min '
    + 'or longer, and each has a longer interval and reaches further back than the one before');
}

/** Other backup tools read a bare `m` as months. Null if the text has none. */
export function bareMinutesAdvice(text: string): string | null {
  const count = /(?:^|[:,])\s*([\d.]+)\s*m\s*(?:$|[:,]|\d+[dh])/.exec(text)?.[1];
  return count === undefined ? null : `write ${count}min for minutes or ${count}mo for months`;
}

const tierText = ({ everyMs, keepMs, calendar }: Tier): string => (calendar === undefined
  ? `${everyMs === 0 ? 'all' : intervalText(everyMs)}:${intervalText(keepMs)}`
  : `${calendar}ly:${keepMs / everyMs}`);

export const retentionText = (tiers: Tiers): string => tiers.map(tierText).join(',');
