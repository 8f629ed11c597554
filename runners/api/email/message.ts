/** Which events are mailed, and the text of the messages. Pure. */
import type { AuditRecord } from '../../../contracts/api/audit.ts';
import { failureReport, failures, isFailureCode } from '../../../contracts/failures.ts';
import { runResultOf } from '../../../contracts/run-end.ts';

export interface Message {
  /** The same in a repeat, so that a mailbox can drop it. */
  readonly id: string;
  readonly subject: string;
  readonly text: string;
}

export const missedRpoAction = 'meetRpo';

/** By workflow type. */
const kinds = new Map(Object.entries({
  backupVm: 'backup', backupVms: 'backup', [missedRpoAction]: 'replication',
  copyRepository: 'repository copy', maintainRepository: 'repository maintenance',
  runDrill: 'drill', migrateVm: 'migration', evacuateHost: 'evacuation',
  rebalanceVms: 'rebalancing',
}));

/** Of each kind, so that a thousand backups do not hide one drill. */
const [describedCountMax, namedCountMax] = [10, 200];

/** Such as for a wrong target. Its mail would also delay that of the next real failure. */
const isUsersMistake = ({ action, actor, code = '' }: AuditRecord): boolean =>
  action === 'migrateVm' && !/^(schedule|workflow):/.test(actor)
  && isFailureCode(code) && runResultOf(failureReport(code, '')) === 'refused';

/** A request has the same action as its workflow, and its caller has seen it fail. */
export function isMailed(record: AuditRecord): boolean {
  const { outcome, action, via } = record;
  return outcome === 'failed' && kinds.has(action) && !isUsersMistake(record)
    && (via === 'workflow' || via === 'schedule' || action === missedRpoAction);
}

/** A detail may quote a guest or a server, which must not be able to add lines of its own. */
export const oneLine = (text: string): string =>
  text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]+/gu, ' ').trim();

const titleOf = ({ action, input }: AuditRecord): string =>
  `${kinds.get(action)}${input?.['vm'] === undefined ? '' : ` of ${input['vm']}`} failed`;

function describe(record: AuditRecord): string[] {
  const { atMs, occurredAtMs = atMs, code = '', detail, actor, project, workflowId } = record;
  const known = isFailureCode(code) ? failures[code] : undefined;
  const facts = {
    'Cause': known && `${known.message} (${code})`, 'Detail': detail, 'What to do': known?.remedy,
    'Project': project, 'Run': workflowId && `${workflowId}, started by ${actor}`,
  };
  const time = new Date(occurredAtMs).toISOString().slice(0, 19).replace('T', ' ');
  return [
    oneLine(`The ${titleOf(record)} at ${time} UTC.`),
    ...Object.entries(facts).flatMap(([name, text]) => (text ? `  ${name}: ${oneLine(text)}` : [])),
    '',
  ];
}

function describeKind([kind, records]: [string, AuditRecord[]]): string[] {
  const described = records.slice(0, describedCountMax).flatMap(describe);
  const rest = records.slice(describedCountMax);
  if (rest.length === 0) return described;
  const names = [...new Set(rest.map(({ input, actor }) => input?.['vm'] ?? actor))];
  const unnamed = names.length > namedCountMax ? ` and ${names.length - namedCountMax} others` : '';
  return [...described, oneLine(`More ${kind} failures (${rest.length}): `
    + `${names.slice(0, namedCountMax).join(', ')}${unnamed}.`), ''];
}

const pageLines = (pageUrl: string | undefined): string[] =>
  (pageUrl === undefined ? [] : [`The cluster's web page is at ${pageUrl}`]);

/** A scheduled migration runs as a child of the schedule's run, and both fail. */
function withoutRelayed(records: readonly AuditRecord[]): AuditRecord[] {
  const runs = new Set(records.map(({ action, workflowId }) => `${action} workflow:${workflowId}`));
  return records.filter(({ action, actor }) => !runs.has(`${action} ${actor}`));
}

export function failureText(
  all: readonly AuditRecord[], pageUrl: string | undefined,
): Omit<Message, 'id'> {
  const records = withoutRelayed(all);
  const byKind = Map.groupBy(records, ({ action }) => kinds.get(action)!);
  const [title, ...others] = new Set(records.map(titleOf));
  return {
    subject: oneLine(`NovaCron: ${others.length === 0 ? title
      : `${records.length} failures (${[...byKind.keys()].join(', ')})`}`),
    text: [...[...byKind].flatMap(describeKind), '`novacron events` lists every failure.',
      ...pageLines(pageUrl)].join('\n'),
  };
}

export const testText = (actor: string, pageUrl: string | undefined): Omit<Message, 'id'> => ({
  subject: 'NovaCron: test message',
  text: [
    `This test was sent by ${oneLine(actor)}.`,
    'You will get a message when a backup, drill or migration fails.', ...pageLines(pageUrl),
  ].join('\n'),
});
