/** Records of the audit log. Each is one line of JSON, and one leaf of the log's Merkle tree. */
import { z } from 'zod';
import { mlDsaSignature } from './ml-dsa.ts';

const text = z.string().max(1_000);

/** `requested` is written before the action; the others say how it ended. */
export const auditOutcomes =
  ['requested', 'accepted', 'succeeded', 'refused', 'failed', 'cancelled'] as const;
export type AuditOutcome = (typeof auditOutcomes)[number];

const inputValue = z.union([text, z.number(), z.boolean()]);

/** The part that the CLI reports; the server adds the actor. */
export const reportedRecord = z.object({
  action: text, outcome: z.enum(auditOutcomes),
  input: z.record(text, inputValue).optional(),
  code: text.optional(), detail: text.optional(), workflowId: text.optional(),
  occurredAtMs: z.int().optional().describe('By the clock of the CLI or of Temporal'),
});
export type ReportedRecord = z.infer<typeof reportedRecord>;

const auditChange = z.object({
  field: z.string(), from: z.string().optional().describe('Absent if it was not set'),
  to: z.string().optional().describe('Absent if it was removed'),
}).meta({ id: 'AuditChange' });
export type AuditChange = z.infer<typeof auditChange>;

export const auditRecord = z.object({
  index: z.int(), atMs: z.int(), via: z.enum(['api', 'cli', 'schedule', 'workflow']),
  actor: z.string(), ...reportedRecord.shape,
  project: z.string().optional(), address: z.string().optional(),
  changes: z.array(auditChange).optional(),
  omittedCount: z.int().optional().describe('Refusals before this one that a flood displaced'),
}).meta({ id: 'AuditRecord' });
export type AuditRecord = z.infer<typeof auditRecord>;
export type NewRecord = Omit<AuditRecord, 'index' | 'atMs'>;

/** The first `size` records, as the roots of their complete subtrees, the largest first. */
export const treeStart = z.object({ size: z.int().min(0), subtrees: z.array(z.string()).max(53) });
export type TreeStart = z.infer<typeof treeStart>;

export const auditHead = z.object({
  size: z.int(), checkpoint: z.string().describe('A C2SP signed checkpoint'),
  verifierKey: z.string(),
  mlDsa: mlDsaSignature.optional().describe('Over the text of `checkpoint`'),
  start: treeStart.optional().describe('Stands in for the records that were archived'),
}).meta({ id: 'AuditHead' });
export type AuditHead = z.infer<typeof auditHead>;

/** An event is the end of a change. For a long operation that is the end of its workflow. */
export const isEvent = ({ outcome }: AuditRecord): boolean =>
  outcome === 'succeeded' || outcome === 'failed' || outcome === 'cancelled';

const secretField = /token|secret|password|userdata|^(module|env|input|set|args?|resume)$/i;
/** Nested fields and labels whose values are hidden. A kernel's command line can hold a key. */
export const secretPath = /token|secret|passw|key|credential|userdata|commandline/i;
export const hidden = '(hidden)';
const fieldCountMax = 40;
const changeCountMax = 100;
const valueLengthMax = 200;
/** A request is recorded before it is checked, so it must not make its record large. */
const editLengthMax = 1_000;

const shortened = (value: string): string => value.slice(0, 2_000)
  .replace(/\/\/[^/@]*@/, '//').replace(/^(https?:[^?]*)\?.*/is, '$1').slice(0, valueLengthMax);

/** The values of a nested object by their dotted paths. A list of plain values is one value. */
function leavesOf(value: unknown, path = ''): [string, string][] {
  if (value === undefined || value === null) return [];
  if (typeof value !== 'object') return [[path, `${value as string}`]];
  if (Array.isArray(value) && value.every((one) => typeof one !== 'object')) {
    return value.length === 0 ? [] : [[path, value.join()]];
  }
  return Object.entries(value)
    .flatMap(([key, inner]) => leavesOf(inner, path === '' ? key : `${path}.${key}`));
}

const shown = (path: string, value: string): string =>
  (secretPath.test(path) ? hidden : shortened(value));

/** The CLI takes edits and labels as `field=value`. */
function withoutSecret(item: unknown): unknown {
  const [field = '', value] = typeof item === 'string' ? item.split('=', 2) : [];
  return value !== undefined && secretPath.test(field) ? `${field}=${hidden}` : item;
}

/** What an edit asks for. Null removes a field. */
function requestedChanges(changes: object): [string, string][] {
  let length = 0;
  return Object.entries(changes)
    .flatMap(([field, value]) => leavesOf(value ?? 'null', `changes.${field}`))
    .slice(0, fieldCountMax)
    .map(([path, value]): [string, string] => [path.slice(0, 64), shown(path, value)])
    .filter((pair) => (length += JSON.stringify(pair).length) <= editLengthMax);
}

/** A request's short fields, without secrets or URL passwords. A spec or plan becomes its name. */
export const auditedInput = (input: object): NonNullable<ReportedRecord['input']> =>
  Object.fromEntries(Object.entries(input).filter(([key]) => !secretField.test(key))
    // The edit comes last, so that its fields do not displace the VM's name.
    .toSorted(([a], [b]) => Number(a === 'changes') - Number(b === 'changes'))
    .flatMap(([key, given]: [string, unknown]): [string, string][] => {
      if (key === 'changes' && given instanceof Object) return requestedChanges(given);
      const value = Array.isArray(given)
        ? given.filter((one) => typeof one !== 'object').map(withoutSecret).join()
        : (given as { readonly name?: unknown } | null)?.name ?? given;
      const short = typeof value === 'string' ? shortened(value) : value;
      return inputValue.safeParse(short).success ? [[key.slice(0, 64), short as string]] : [];
    }).slice(0, fieldCountMax));

/** The fields that differ, sorted. A secret shows only that it changed. */
export function auditedChanges(before: unknown, after: unknown): AuditChange[] {
  const [old, next] = [new Map(leavesOf(before)), new Map(leavesOf(after))];
  const fields = [...new Set([...old.keys(), ...next.keys()])]
    .filter((field) => old.get(field) !== next.get(field)).toSorted();
  const changes = fields.slice(0, changeCountMax).map((field): AuditChange => {
    const [from, to] = [old.get(field), next.get(field)];
    return {
      field: field.slice(0, valueLengthMax),
      ...(from !== undefined && { from: shown(field, from) }),
      ...(to !== undefined && { to: shown(field, to) }),
    };
  });
  const restCount = fields.length - changes.length;
  return restCount === 0 ? changes : [...changes, { field: `(${restCount} more)` }];
}

export const auditedFailure = ({ code, detail }: { code: string; detail: string }) =>
  ({ code, detail: detail.slice(0, 500) });
