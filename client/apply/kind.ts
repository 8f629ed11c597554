/** A kind of document: its schema, how its objects are read, and the steps that change them. */
import { z } from 'zod';
import { siteRoles, type ObjectChange, type SiteRole } from '../../contracts/apply/report.ts';
import { CodedError } from '../../contracts/failures.ts';
import { isGroup } from '../../contracts/guest/spec-versions.ts';
import { addProblem } from '../../contracts/input/problems.ts';
import type { ClientContext } from '../context.ts';
import type { Fields } from '../input/field.ts';
import type * as definitions from '../operations/index.ts';
import type { Cluster } from './cluster.ts';
import { plain, statedDifferences, without, type Difference, type Group } from './values.ts';

export type OperationId = keyof typeof definitions;

export interface Step {
  readonly operation: OperationId;
  /** As the HTTP API takes it, with the parameters of the path. */
  readonly input: Group;
  readonly needs?: { readonly consent: 'restart' | 'prune'; readonly reason: string } | undefined;
  /** It needs the consent `prune` for these. */
  readonly deletedDisks?: readonly string[];
}

/** `blocked` and `elsewhere` let no step run. `waiting` says what remains after the steps. */
export interface Hold {
  readonly state: Extract<ObjectChange['state'], 'blocked' | 'waiting' | 'elsewhere'>;
  readonly reason: string;
}

export interface Plan {
  readonly differences: readonly Difference[];
  readonly steps: readonly Step[];
  readonly hold?: Hold | undefined;
  readonly warnings?: readonly string[];
}

/** An object as the cluster has it. */
export interface Found {
  /** Those of its document, with the secrets. */
  readonly fields: Group;
  readonly project?: string | undefined;
  /** Tells it from a later object of its name. */
  readonly identity?: number | undefined;
  /** Why it is neither exported, changed nor pruned. */
  readonly hold?: Hold | undefined;
}

export interface Head {
  readonly name: string;
  readonly onlyAt?: SiteRole | undefined;
}

export interface Wanted<Value extends Head = Head> {
  readonly name: string;
  /** With the schema's defaults. */
  readonly value: Value;
  readonly written: Group;
}

export interface Kind<Value extends Head = Head, Actual extends Found = Found> {
  readonly kind: string;
  readonly schema: z.ZodType<Value>;
  /** The operations whose right it takes to see an object, and to put it into a set. */
  readonly rights: { readonly read: OperationId; readonly write: OperationId };
  /** A recovery site creates no such object. */
  readonly createsVms?: true;
  /** For the author of drift: the `FIELD=VALUE` that each operation can leave behind. */
  readonly changedBy: Partial<Record<OperationId, RegExp>>;
  /** Returns at least the named objects, or all. */
  observe(cluster: Cluster, names?: readonly string[]): Promise<ReadonlyMap<string, Actual>>;
  /** The objects that one document stands for. Default: one. */
  expand?(value: Value, cluster: Cluster): Promise<readonly Value[]>;
  /** The objects that it needs, as `KIND/NAME`, of kinds that come earlier. */
  uses?(value: Value): readonly string[];
  plan(wanted: Wanted<Value>, found: Actual | undefined, cluster: Cluster): Plan | Promise<Plan>;
  /** Why it must not be pruned now. `changes` are those planned so far. */
  keep?(
    found: Actual, cluster: Cluster, changes: readonly ObjectChange[],
  ): Promise<Hold | undefined>;
  remove(name: string, found: Actual): readonly Step[];
}

export const defineKind = <Value extends Head, Actual extends Found = Found>(
  kind: Kind<Value, Actual>,
): Kind<Value, Actual> => kind;

export const headOf = (kind: string) => ({
  kind: z.literal(kind), $schema: z.string().optional(), description: z.string().optional(),
  onlyAt: z.enum(siteRoles).optional().describe('Sites of the other role ignore the document'),
});

export const documentOf = <Shape extends z.ZodRawShape>(
  kind: string, name: z.ZodType<string>, shape: Shape,
) => z.strictObject({ ...headOf(kind), name, ...shape });

/** A document's own fields. */
export const bodyOf = (value: object): Group =>
  plain(without(value, 'kind', 'name', '$schema', 'description', 'onlyAt'));

/** The readers of the fields in documents need no cluster. */
export const readerContext = { optionName: (key: string) => key } as ClientContext;

/** Reports the refusal of an operation's own reader as a problem of the document. */
export const checkedBy = <Value>(read: (value: Value) => unknown) =>
  (value: Value, context: z.core.$RefinementCtx): void => {
    try {
      if (context.issues.length === 0) read(value);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      // A check of several fields names the one at fault first.
      const key = isGroup(value)
        ? error.detail.split(/\W+/).find((word) => Object.hasOwn(value, word)) : undefined;
      addProblem(context, key === undefined ? [] : [key], error.detail);
    }
  };

/** The fields of an operation as those of a document. What is left out gets no default. */
export const shapeOf = (fields: Fields, ...omitted: readonly string[]): Record<never, never> =>
  Object.fromEntries(Object.entries(fields).flatMap(([key, { json, presence, read, ...one }]) => {
    if (json === null || omitted.includes(key)) return [];
    const checked = (json instanceof z.ZodDefault ? json.unwrap() as z.ZodType : json)
      .superRefine(checkedBy((value) => read(value as never, key, readerContext)));
    // The help of a `--no-` flag describes the opposite of its field.
    const help = (one.fallback === true ? undefined : one.flag?.help) ?? json.description;
    const schema = presence === 'required' ? checked : checked.optional();
    return [[key, help === undefined ? schema : schema.describe(help)]];
  }));

/** Compares as the operation reads, so that `60s` equals `1min`. */
export const fieldDifferences = (fields: Fields, found: Group, wanted: Group): Difference[] =>
  statedDifferences(found, wanted, (key, value) => {
    try {
      return fields[key]?.read(value as never, key, readerContext) ?? value;
    } catch (error) {
      // Another tool may have stored what the operation would refuse.
      if (error instanceof CodedError) return value;
      throw error;
    }
  });

/** The plan of an object that one step creates or replaces. */
export const replacing = (
  found: Found | undefined, differences: readonly Difference[], step: Step,
): Plan => ({ differences, steps: found === undefined || differences.length > 0 ? [step] : [] });

export const held = (
  state: Hold['state'], reason: string, differences: readonly Difference[] = [],
): Plan => ({ differences, steps: [], hold: { state, reason } });

export const anyField = /^/;
