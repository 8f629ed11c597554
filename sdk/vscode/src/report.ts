/** The text of a plan or its result, in the syntax of a diff. Pure. */
import type { Schemas } from '../../typescript/dist/index.js';

export type Report = Schemas['ApplyReport'];
type Change = Schemas['ObjectChange'];

const signed = (sign: string, field: string, value: string | undefined): string[] =>
  (value === undefined ? [] : `${field}: ${value}`.split('\n').map((line) => `${sign} ${line}`));

function linesOf({ kind, name, action, state, reason, differences }: Change): string[] {
  return [
    '', `${kind} ${name}: ${action === 'none' ? '' : `${action}, `}${state}`,
    ...reason === undefined ? [] : [`! ${reason}`],
    ...differences.flatMap(({ field, from, to, drift }) => [
      ...signed('-', field, from), ...signed('+', field, to),
      ...drift ? [`# changed since the last apply${drift.actor ? ` by ${drift.actor}` : ''}`] : [],
    ]),
  ];
}

export const summaryOf = ({ changes, unchangedCount }: Report): string => [
  ...[...Map.groupBy(changes, ({ state }) => state)]
    .map(([state, all]) => `${all.length} ${state}`),
  `${unchangedCount} unchanged`,
].join(', ');

export const reportText = (url: string, report: Report): string => [
  `# ${url}: ${summaryOf(report)}`, ...report.warnings.map((warning) => `! ${warning}`),
  ...report.changes.flatMap(linesOf), '',
].join('\n');

const keyOf = ({ kind, name }: Change): string => `${kind}/${name}`;

/** An object that is done has no differences left, so it keeps those of the plan. */
export function withPlanned(plan: Report, round: Report): Report {
  const planned = new Map(plan.changes.map((change) => [keyOf(change), change.differences]));
  const changes = round.changes
    .map((one) => ({ ...one, differences: planned.get(keyOf(one)) ?? one.differences }));
  return { ...round, changes, warnings: [...new Set([...plan.warnings, ...round.warnings])] };
}
