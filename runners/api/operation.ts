/**
 * A row of the operation table. Routes, validation, the OpenAPI document, authorisation and the
 * audit log are all derived from these rows.
 */
import type { Context } from 'hono';
import { z } from 'zod';
import type { ClientContext } from '../../client/context.ts';
import type { NovaCron } from '../../client/novacron.ts';
import type { Principal } from '../../contracts/api/access.ts';
import { auditedChanges } from '../../contracts/api/audit.ts';
import { apiLimits, pathParameters, text } from '../../contracts/api/requests.ts';
import { operationView } from '../../contracts/api/resources.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { Trail } from './audit/request-trail.ts';
import type { KindOf, Resource, ResourceKind } from './resource.ts';
import type { Services } from './services.ts';
import { startOperation } from './workflow-runs.ts';

/** What an operation's `run` works with. Its client acts in the caller's name. */
export interface Call extends ClientContext {
  readonly client: NovaCron;
  readonly services: Services;
  readonly http: Context;
  readonly principal: Principal;
  /** What was authorised. The client sees no other VM under its name. */
  readonly resource: Resource;
  readonly trail: Pick<Trail, 'note'>;
  /** The `Idempotency-Key`, to be passed on as the request id. */
  readonly request: string | undefined;
  /** Whether the policy allows this operation on a project's resources; for filtering lists. */
  readonly may: (project: string | undefined) => boolean;
}

/** The Cedar action group. `self` needs only an identity, and `public` not even that. */
export type Access = 'public' | 'self' | 'read' | 'operate' | 'administer';

type Method = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
type Route = `${Method} /${string}`;

interface Head<R extends Route, Shape> {
  /** The OpenAPI operation id and the Cedar action. */
  readonly id: string;
  /** Such as `GET /v1/vms/{vm}`. Parameters are those of `pathParameters`. */
  readonly route: R;
  readonly summary: string;
  readonly access: Access;
  /** Roles in a project count: that of the resource, or any for the resource `projects`. */
  readonly inProjects?: true;
  /** Gives direct access to Temporal or the ledger, where no policy applies. */
  readonly bypassesPolicies?: true;
  /** The CLI commands that this operation stands for. */
  readonly cli?: readonly string[];
  /** The JSON body, or the query of GET and DELETE. */
  readonly input?: Shape;
  /** Only its refusals are audited, because it changes nothing or writes its own record. */
  readonly isUnaudited?: true;
  /** Ignores unknown fields, in a body whose format another program owns. */
  readonly isLenient?: true;
  /** The body is a URL-encoded form, as another protocol prescribes. */
  readonly isForm?: true;
  /** Default: `apiLimits.bodyBytesMax`. */
  readonly bodyBytesMax?: number;
}

type Scoped<R, Shape> = { readonly resource: KindOf<R, Shape> };

export interface Operation extends Omit<Head<Route, never>, 'input'> {
  readonly resource: ResourceKind;
  readonly method: Method;
  readonly path: string;
  readonly parameters: z.ZodObject;
  readonly input: z.ZodObject;
  readonly hasBody: boolean;
  /** A schema, or the media type of a `Response` that `run` builds itself. */
  readonly output: z.ZodType | string;
  /** Answers 202 and takes `Idempotency-Key`. */
  readonly isLong?: true;
  readonly run: (call: Call, input: never) => Promise<unknown>;
}

type ParameterOf<R> = R extends `${string}{${infer Name}}${infer Rest}`
  ? Name | ParameterOf<Rest> : never;
/** JSON has no `undefined`, so optional fields are absent or set. */
type Defined<T> = { [Key in keyof T]: Exclude<T[Key], undefined> };
type Input<R, Shape extends z.ZodRawShape> = Record<ParameterOf<R>, string>
  & (keyof Shape extends never ? unknown : Defined<z.output<z.ZodObject<Shape>>>);
type Frozen<T> = T extends object ? { readonly [Key in keyof T]: Frozen<T[Key]> } : T;
type NoFields = Record<never, never>;

function rowOf(
  head: Head<Route, z.ZodRawShape> & Pick<Operation, 'resource'>,
  parts: Pick<Operation, 'output' | 'run' | 'isLong'> & { readonly input?: z.ZodRawShape },
): Operation {
  const { input = {}, ...row } = { ...head, ...parts };
  const [method, path] = row.route.split(' ') as [Method, string];
  const parameters = z.object(Object.fromEntries([...path.matchAll(/{(\w+)}/g)]
    .map(([, name]) => [name, pathParameters[name as keyof typeof pathParameters]])));
  const hasBody = method !== 'GET' && method !== 'DELETE';
  const schema = row.isLenient ? z.object(input) : z.strictObject(input);
  return { ...row, method, path, parameters, hasBody, input: schema };
}

type Step = (call: Call, input: never) => Promise<unknown>;

/** Records the difference that `run` makes. A state that cannot be read does not stop it. */
const withChanges = (run: Step, state: Step): Step => async (call, input) => {
  const read = () => state(call, input).then((value) => ({ value }), () => null);
  const before = await read();
  const result = await run(call, input);
  const after = await read();
  if (before && after) call.trail.note({ changes: auditedChanges(before.value, after.value) });
  return result;
};

/** An operation that answers when it is done. */
export const operation = <
  R extends Route, Output extends z.ZodType | string, Shape extends z.ZodRawShape = NoFields,
>(row: Head<R, Shape> & NoInfer<Scoped<R, Shape>> & {
  readonly output: Output;
  /** Reads what the operation changes, for the audit log. */
  readonly state?: (call: Call, input: Input<R, Shape>) => Promise<unknown>;
  readonly run: (call: Call, input: Input<R, Shape>) =>
    Promise<Output extends z.ZodType ? Frozen<z.input<Output>> : Response>;
}): Operation => rowOf(row, {
  output: row.output, run: row.state ? withChanges(row.run, row.state) : row.run,
});

/**
 * An operation that answers 202 once its workflow has started. With `workflow`, `start` is a client
 * call that would wait for a workflow of that type. Without it, `start` returns the workflow id.
 */
export const longOperation = <R extends Route, Shape extends z.ZodRawShape = NoFields>(
  row: Head<R, Shape> & NoInfer<Scoped<R, Shape>> & {
    readonly workflow?: string;
    readonly start: (call: Call, input: Input<R, Shape>) => Promise<unknown>;
  },
): Operation => rowOf(row, {
  output: operationView, isLong: true,
  run: (call, input) => startOperation(call, row.workflow, () => row.start(call, input)),
});

const pageFields = {
  limit: z.int().min(1).max(apiLimits.pageSizeMax).default(apiLimits.pageSizeDefault),
  cursor: text.optional().describe('The `nextCursor` of the previous page'),
};

/** The index of the first item after a cursor. In a sorted list, its item may be gone by now. */
function indexAfter(keys: readonly string[], cursor: string, isSorted: boolean): number {
  const last = Buffer.from(cursor, 'base64url').toString();
  if (isSorted) return keys.findLastIndex((key) => key <= last) + 1;
  if (keys.includes(last)) return keys.indexOf(last) + 1;
  throw new CodedError('input/invalid', 'the cursor has expired: start from the first page');
}

/** A paged list, sorted by `key`. A `history` keeps its order and has at most 1,000 items. */
export const listOperation = <
  R extends Route, Item extends z.ZodType, Found extends Frozen<z.input<Item>>,
  Shape extends z.ZodRawShape = NoFields,
>(row: Head<R, Shape> & NoInfer<Scoped<R, Shape>> & {
  readonly item: Item;
  /** A history needs to return only its newest `countMax` items. */
  readonly list: (call: Call, input: Input<R, Shape>, countMax: number) =>
    Promise<readonly Found[]>;
  readonly key: (item: Found) => string;
  readonly history?: true;
}): Operation => rowOf(row, {
  input: { ...row.input, ...pageFields },
  output: z.object({ items: z.array(row.item), nextCursor: z.string().nullable() }),
  run: async (call, { limit, cursor, ...input }: z.infer<z.ZodObject<typeof pageFields>>) => {
    const { list, key, history } = row;
    const countMax = Math.min(cursor === undefined ? limit + 1 : Infinity, apiLimits.pageSizeMax);
    const found = await list(call, input as Input<R, Shape>, countMax);
    const all = history ? found : found.toSorted((a, b) => (key(a) < key(b) ? -1 : 1));
    const from = cursor === undefined ? 0 : indexAfter(all.map(key), cursor, !history);
    const items = all.slice(from, from + limit);
    const last = from + limit < all.length ? items.at(-1) : undefined;
    const nextCursor = last === undefined ? null : Buffer.from(key(last)).toString('base64url');
    return { items, nextCursor };
  },
});
