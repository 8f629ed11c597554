/** Records of the audit log. Each is one line of JSON, and one leaf of the log's Merkle tree. */
import { z } from 'zod';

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

export const auditRecord = z.object({
  index: z.int(), atMs: z.int(), via: z.enum(['api', 'cli', 'schedule', 'workflow']),
  actor: z.string(), ...reportedRecord.shape,
  project: z.string().optional(), address: z.string().optional(),
  omittedCount: z.int().optional().describe('Refusals before this one that a flood displaced'),
}).meta({ id: 'AuditRecord' });
export type AuditRecord = z.infer<typeof auditRecord>;
export type NewRecord = Omit<AuditRecord, 'index' | 'atMs'>;

export const auditHead = z.object({
  size: z.int(), checkpoint: z.string().describe('A C2SP signed checkpoint'),
  verifierKey: z.string(),
}).meta({ id: 'AuditHead' });
export type AuditHead = z.infer<typeof auditHead>;

/** An event is the end of a change. For a long operation that is the end of its workflow. */
export const isEvent = ({ outcome }: AuditRecord): boolean =>
  outcome === 'succeeded' || outcome === 'failed' || outcome === 'cancelled';

const secretField = /token|secret|password|userdata|^(module|env|input|set|args?)$/i;
const fieldCountMax = 40;
const valueLengthMax = 200;

/** A request's short fields, without secrets or URL passwords. A spec or plan becomes its name. */
export const auditedInput = (input: object): NonNullable<ReportedRecord['input']> =>
  Object.fromEntries(Object.entries(input).filter(([key]) => !secretField.test(key))
    .flatMap(([key, given]: [string, unknown]) => {
      const value = Array.isArray(given) ? given.filter((one) => typeof one !== 'object').join()
        : (given as { readonly name?: unknown } | null)?.name ?? given;
      const short = typeof value !== 'string' ? value
        : value.slice(0, 2_000).replace(/\/\/[^/@]*@/, '//').slice(0, valueLengthMax);
      return inputValue.safeParse(short).success ? [[key.slice(0, 64), short as string]] : [];
    }).slice(0, fieldCountMax));

export const auditedFailure = ({ code, detail }: { code: string; detail: string }) =>
  ({ code, detail: detail.slice(0, 500) });
