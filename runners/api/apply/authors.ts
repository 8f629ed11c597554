/** Who has changed an object, according to the audit log. */
import { kindNamed, kinds } from '../../../client/apply/kinds/index.ts';
import type { OperationId } from '../../../client/apply/kind.ts';
import { commandPathOf, type Definition } from '../../../client/definition.ts';
import * as definitions from '../../../client/operations/index.ts';
import type { AuditRecord } from '../../../contracts/api/audit.ts';
import type { Author, FieldDifference, ObjectChange } from '../../../contracts/apply/report.ts';
import type { Audit } from '../audit/store.ts';

const scanCountMax = 200_000;
const stepCount = 1_000;
const editCountMax = 20;
const nameCountMax = 50_000;

interface Edit extends Required<Author> {
  readonly atMs: number;
  readonly operation: OperationId;
  readonly workflowId: string | undefined;
  /** Empty if the record does not tell. */
  readonly fields: readonly string[];
}

/** A record names the operation, its workflow, or the command. */
const operationOfAction = new Map<string, OperationId>([
  ...kinds.flatMap(({ changedBy }) => Object.keys(changedBy) as OperationId[]).flatMap((id) => {
    const { command = id } = (definitions as Record<string, Definition>)[id]!;
    return [[id, id], [commandPathOf(command), id]] as const;
  }),
  ['vm resize', 'editVm'],
]);

function nameOf({ input = {} }: AuditRecord, operation: OperationId): string {
  if (operation === 'setIncidentSettings') return 'cluster';
  const name = ['name', 'pool', 'vm', 'project', 'zone', 'plan', 'plan-name', 'path']
    .map((key) => input[key]).find((value) => value !== undefined);
  return String(name).replace(/^.*\//, '');
}

function fieldsOf({ changes, input = {} }: AuditRecord, operation: OperationId): string[] {
  if (changes !== undefined) return changes.length > 0 ? changes.map(({ field }) => field) : [''];
  const words = (key: string): string[] =>
    String(input[key] ?? '').split(',').map((word) => word.replace(/=.*|-$/, ''));
  const keys = Object.keys(input);
  switch (operation) {
    case 'editVm':
      return [...words('field=value'), ...keys.map((key) => key.replace('changes.', ''))];
    case 'labelVm': return words('labels').map((key) => `labels.${key}`);
    case 'protectVm': return keys.map((key) => `protection.${key}`);
    case 'setIncidentSettings': case 'setProjectNetwork': return keys;
    default: return [];
  }
}

export function overlap(...fields: [string, string]): boolean {
  const [a = '', b = ''] = fields.map((field) => `${field.replace(/Bytes$/, '')}.`);
  return a.startsWith(b) || b.startsWith(a);
}

/** Reads each record once, and keeps the latest edits of each name. */
export class Authors {
  readonly #audit: Audit;
  readonly #edits = new Map<string, readonly Edit[]>();
  #next = 0;
  #reading: Promise<void> = Promise.resolve();

  constructor(audit: Audit) {
    this.#audit = audit;
  }

  refresh(): Promise<void> {
    const read = (): Promise<void> => this.#read();
    return this.#reading = this.#reading.then(read, read);
  }

  /** Empty if no record since that time explains the difference. */
  of({ kind, name }: ObjectChange, { field, from }: FieldDifference, sinceMs: number): Author {
    const { changedBy } = kindNamed(kind);
    const edit = this.#edits.get(name)?.findLast(({ operation, atMs, fields }) => atMs >= sinceMs
      && changedBy[operation]?.test(`${field}=${from}`)
      && (field === 'exists' || fields.length === 0 || fields.some((one) => overlap(one, field))));
    return edit === undefined ? {} : { actor: edit.actor, action: edit.action, atMs: edit.atMs };
  }

  async #read(): Promise<void> {
    const audit = this.#audit;
    await audit.refresh();
    this.#next = Math.max(this.#next, audit.first, audit.size - scanCountMax);
    while (this.#next < audit.size) {
      const end = Math.min(audit.size, this.#next + stepCount);
      for (const record of await audit.records(this.#next, end)) this.#add(record);
      this.#next = end;
    }
  }

  #add(record: AuditRecord): void {
    const { via, actor, action, outcome, workflowId, occurredAtMs: atMs = record.atMs } = record;
    const operation = operationOfAction.get(action);
    if (operation === undefined || outcome === 'requested') return;
    const name = nameOf(record, operation);
    const old = this.#edits.get(name) ?? [];
    // The end of a workflow has the exact fields, and its request has the person.
    const twin = old.find((one) => workflowId !== undefined && one.workflowId === workflowId);
    const edit: Edit = {
      actor, action, atMs, operation, workflowId, ...via === 'workflow' && twin,
      fields: [...new Set([...twin?.fields ?? [], ...fieldsOf(record, operation)])],
    };
    const hasEffect = outcome === 'accepted' || outcome === 'succeeded';
    this.#edits.delete(name);
    this.#edits.set(name, [...old.filter((one) => one !== twin), ...hasEffect ? [edit] : []]
      .sort((a, b) => a.atMs - b.atMs).slice(-editCountMax));
    if (this.#edits.size > nameCountMax) this.#edits.delete(this.#edits.keys().next().value!);
  }
}
