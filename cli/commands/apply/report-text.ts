/** Plans, results and drift as text. */
import { keyOf, type ApplyReport } from '../../../contracts/apply/report.ts';
import type { FieldDifference, ObjectChange } from '../../../contracts/apply/report.ts';

const signs = { create: '+', update: '~', delete: '-', none: '=' };
const planned = { create: 'to create', update: 'to update', delete: 'to delete', none: 'to check' };
const finished = { create: 'created', update: 'updated', delete: 'deleted', none: 'unchanged' };

const stateText = ({ state, action }: ObjectChange): string =>
  (state === 'planned' ? planned[action]
    : state === 'done' ? finished[action] : state.replace('needs-', 'held for --'));

export const authorText = ({ drift: { actor, action, atMs } = {} }: FieldDifference): string =>
  (atMs === undefined ? 'an unknown author'
    : `${actor} (${action}, ${new Date(atMs).toISOString().replace(/\.\d+/, '')})`);

export function headline(change: ObjectChange): string {
  const { action, reason, code } = change;
  return `${signs[action]} ${keyOf(change)}: ${stateText(change)}${reason ? `: ${reason}` : ''}${
    code ? ` (${code})` : ''}`;
}

function differenceLines(difference: FieldDifference): string[] {
  const { field, from = '(none)', to = '(none)', drift } = difference;
  const by = authorText(difference);
  if (field === 'exists') return drift ? [`    deleted by ${by}`] : [];
  return [`    ${field}: ${from} -> ${to}${drift ? `, changed by ${by}` : ''}`];
}

export function summaryLine({ changes, unchangedCount }: ApplyReport): string {
  const counts = [...Map.groupBy(changes, stateText)].map(([text, all]) => `${all.length} ${text}`);
  return [...counts, `${unchangedCount} unchanged`].join(', ');
}

export const planLines = (report: ApplyReport): string[] => [
  ...report.changes.flatMap((change) => [
    headline(change), ...change.differences.flatMap(differenceLines),
    ...(change.deletedDisks ?? []).map((disk) => `    deletes the disk ${disk}`),
    ...change.state === 'blocked' && change.file ? [`    in ${change.file}:${change.line}`] : [],
  ]),
  summaryLine(report),
];
