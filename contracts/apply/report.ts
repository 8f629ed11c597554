/** The files that `diff` and `apply` take, and what they report (docs/guides/apply.md). */
import { z } from 'zod';
import { nameField } from '../input/fields.ts';
import { mib } from '../units.ts';

export const applyLimits = {
  fileCountMax: 20_000,
  /** Of all files together, and again once their aliases are expanded. */
  bytesMax: 16 * mib,
  objectCountMax: 20_000,
  /** Between two `---`. Parsing this much holds the API server's thread for about a second. */
  partBytesMax: mib,
  aliasCountMax: 2_000,
  /** As JSON. The ledger keeps it in one record. */
  documentBytesMax: 160 << 10,
} as const;

export const textFile = z.strictObject({
  path: z.string().min(1).max(1_000).describe('Only names the file in messages'), text: z.string(),
}).meta({ id: 'TextFile' });
export type TextFile = z.infer<typeof textFile>;

export const setName = nameField(40, 'berlin');
export const siteRoles = ['primary', 'recovery'] as const;
export type SiteRole = (typeof siteRoles)[number];

const author = z.object({ actor: z.string(), action: z.string(), atMs: z.int() }).partial();
export type Author = z.infer<typeof author>;

const fieldDifference = z.object({
  field: z.string().describe('`exists` for a whole object'),
  from: z.string().optional().describe('In the cluster; absent if it is not set'),
  to: z.string().optional().describe('In the files; absent if it is removed'),
  drift: author.optional()
    .describe('Set if it differs from what was last applied; empty if the author is unknown'),
}).meta({ id: 'FieldDifference' });
export type FieldDifference = z.infer<typeof fieldDifference>;

const objectChange = z.object({
  kind: z.string(), name: z.string(), file: z.string().optional(), line: z.int().optional(),
  set: z.string().optional().describe('The set that has it now'),
  action: z.enum(['create', 'update', 'delete', 'none']),
  state: z.enum([
    'planned', 'running', 'done', 'failed', 'blocked', 'needs-restart', 'needs-prune', 'waiting',
    'elsewhere',
  ]),
  reason: z.string().optional(), code: z.string().optional().describe('Of a failure'),
  deletedDisks: z.array(z.string()).optional(),
  operations: z.array(z.string()), differences: z.array(fieldDifference),
}).meta({ id: 'ObjectChange' });
export type ObjectChange = z.infer<typeof objectChange>;

/** Whether somebody must act before the object can be as its document says. */
export const isStuck = ({ state }: Pick<ObjectChange, 'state'>): boolean =>
  ['failed', 'blocked', 'needs-restart', 'needs-prune'].includes(state);

export const keyOf = ({ kind, name }: Pick<ObjectChange, 'kind' | 'name'>): string =>
  `${kind}/${name}`;

export const applyReport = z.object({
  state: z.enum(['unchanged', 'planned', 'running', 'done', 'incomplete']),
  changes: z.array(objectChange), unchangedCount: z.int(), warnings: z.array(z.string()),
  resume: z.string().optional().describe('While it is running: repeat the request with this'),
}).meta({ id: 'ApplyReport' });
export type ApplyReport = z.infer<typeof applyReport>;

export const driftReport = z.object({
  objectCount: z.int().describe('The objects that were compared'), changes: z.array(objectChange),
}).meta({ id: 'DriftReport' });
export type DriftReport = z.infer<typeof driftReport>;

export const exportedFiles = z.object({
  files: z.array(textFile), count: z.int().describe('Of objects'), warnings: z.array(z.string()),
}).meta({ id: 'ExportedFiles' });
export type ExportedFiles = z.infer<typeof exportedFiles>;
