/**
 * The definition of an operation. Its command and flags, its route, its client function, its part
 * of the OpenAPI document, its authorisation and its audit class all derive from it.
 */
import type { z } from 'zod';
import { hasBody, parametersOf } from '../contracts/api/operation.ts';
import type {
  Frozen, KindOf, OperationHead, ParameterOf, ResourceKind, Route,
} from '../contracts/api/operation.ts';
import type { OperationView } from '../contracts/api/resources.ts';
import { apiOf } from './api/api-of.ts';
import type { ClientContext } from './context.ts';
import { codedOf, rethrowCoded } from './failure-of-error.ts';
import { readFields, type Fields, type Given, type Values } from './input/field.ts';
import { pathFields } from './input/kinds.ts';
import { readRequestId } from './parse.ts';
import { runOf, type Run } from './run.ts';
import { startWorkflow, type Started, type Workflow } from './temporal/workflow.ts';

interface Head<R extends Route> extends OperationHead<R> {
  /**
   * Such as `vm stop <vm>`. An argument is the field of its name, or `<SHOWN:FIELD>`; the other
   * fields become flags.
   */
  readonly command?: string;
  /** Says that a POST changes nothing, so that it is not audited. */
  readonly readOnly?: true;
}

/** The API's answer, which it takes from the operation's result. */
export type Answer =
  | { readonly kind: 'value'; readonly output: z.ZodType }
  | {
      readonly kind: 'list'; readonly item: z.ZodType; readonly key: (item: never) => string;
      readonly history?: true;
    }
  | { readonly kind: 'run'; readonly workflowType: string };

export interface Definition<Input = never, Result = unknown, Sent = unknown> extends Head<Route> {
  readonly resource: ResourceKind;
  readonly fields: Fields;
  readonly changes: boolean;
  /** `api` if the API server keeps the state, so that the client must call it. */
  readonly runsIn: 'client' | 'api';
  /** `sent` is never set. It gives the web page the type of the answer. */
  readonly answer: Answer & { readonly sent?: Sent };
  readonly present?: (result: never, context: ClientContext) => unknown;
  /** The schema of a result that the API passes on whole. */
  readonly result?: z.ZodType;
  /** Reads the input and carries the operation out. Rejects with a CodedError. */
  readonly run: (context: ClientContext, input: Input) => Promise<Result>;
}

export type InputOf<One extends Definition> = Parameters<One['run']>[1];
export type ResultOf<One extends Definition> = Awaited<ReturnType<One['run']>>;
export type AnswerOf<One extends Definition> = Exclude<One['answer']['sent'], undefined>;

/** The API drops the fields that its schema does not list, unless it lists none. */
type Listed<Value, Names> = [Names] extends [never] ? Value
  : { [Key in keyof Value as Key & Names]: Value[Key] };
type ItemOf<List> = List extends readonly (infer One)[] ? One : unknown;

/** Such as `vm stop` for `vm stop <vm>`. */
export const commandPathOf = (command: string): string => command.replace(/ [<[].*/, '');

type NoFields = Record<never, never>;
type All<R, Shape> = Shape
  & Pick<typeof pathFields, Exclude<ParameterOf<R> & keyof typeof pathFields, keyof Shape>>;
/** Flat, so that editors and declarations show the fields instead of how they are derived. */
type Taken<R, Shape extends Fields, Input = Given<All<R, Shape>>> =
  { [Key in keyof Input]: Input[Key] } & {};
type Step<R, Shape extends Fields, Result> =
  (context: ClientContext, input: Values<All<R, Shape>>) => Result | Promise<Result>;
type Scoped<R extends Route, Shape> = Head<R>
  & { readonly input?: Shape } & NoInfer<{ readonly resource: KindOf<R, Shape> }>;

/** Refuses a schema that does not accept the value, which is unknown in inference's first pass. */
type Accepting<Schema extends z.ZodType, Value> = Schema & NoInfer<
  unknown extends Value ? unknown : [Value] extends [Frozen<z.input<Schema>>] ? unknown : never>;

function define<Input, Result>(
  { input, ...head }: Head<Route> & Pick<Definition, 'resource'> & { readonly input?: Fields },
  answer: Answer, perform: (context: ClientContext, values: never) => Result | Promise<Result>,
): Definition<Input, Result, never> {
  const inPath = parametersOf(head.route);
  const fields: Fields = {
    ...Object.fromEntries(Object.entries(pathFields).filter(([key]) => inPath.includes(key))),
    ...input,
  };
  return {
    ...head, fields, answer, runsIn: 'client',
    changes: !head.route.startsWith('GET ') && head.access !== 'read' && head.readOnly !== true,
    run: async (context, given) => {
      try {
        return await perform(context, readFields(context, fields, given ?? {}) as never);
      } catch (error) {
        throw codedOf(error);
      }
    },
  };
}

/** An operation that returns when it is done. */
export const operation = <
  R extends Route, Result, Output extends z.ZodType, Whole extends z.ZodType = z.ZodType,
  Shown = Result, Shape extends Fields = NoFields,
>(parts: Scoped<R, Shape> & {
  readonly perform: Step<R, Shape, Result>;
  readonly present?: (result: Result, context: ClientContext) => Shown | Promise<Shown>;
  readonly output: Accepting<Output, Shown>;
  readonly result?: Accepting<Whole, Shown>;
}): Definition<Taken<R, Shape>, Result, Listed<Shown, keyof z.output<Output>>> =>
  define(parts, { kind: 'value', output: parts.output }, parts.perform);

interface Listing<Item extends z.ZodType> {
  /** The API sorts and pages by it. */
  readonly key: (item: z.input<Item>) => string;
  /** Keeps its own order, and has at most 1,000 items in the API. */
  readonly history?: true;
}

const listAnswer = <Item extends z.ZodType>(item: Item, { key, history }: Listing<Item>): Answer =>
  ({ kind: 'list', item, key, ...(history && { history }) });

export const listOperation = <
  R extends Route, Result, Item extends z.ZodType, Shown = Result, Shape extends Fields = NoFields,
>(parts: Scoped<R, Shape> & Listing<Item> & {
  readonly perform: Step<R, Shape, Result>;
  readonly present?: (result: Result, context: ClientContext) => Shown | Promise<Shown>;
  readonly item: Accepting<Item, ItemOf<Shown>>;
}): Definition<Taken<R, Shape>, Result, readonly Listed<ItemOf<Shown>, keyof z.output<Item>>[]> =>
  define(parts, listAnswer<Item>(parts.item, parts), parts.perform);

/** Starts a workflow for a client, which may act for a caller of the API. */
async function startFor<Input extends object, Outcome>(
  { backend, world, origin }: ClientContext, workflow: Workflow<Input, Outcome, unknown>,
  input: NoInfer<Input>,
): Promise<Started<Outcome>> {
  const suffix = readRequestId({ text: undefined, world });
  return startWorkflow(await backend.temporal(), workflow, input, { origin, suffix });
}

/** Starts a workflow that is one step of an operation. */
export const startRunFor = async <Input extends object, Outcome, Progress>(
  context: ClientContext, workflow: Workflow<Input, Outcome, Progress>, input: NoInfer<Input>,
): Promise<Run<Outcome, Progress>> =>
  runOf(context, workflow, await startFor(context, workflow, input));

export interface Long<Input, Prepared, Handle> extends Definition<Input, Handle, OperationView> {
  /** Reads the input without starting anything. */
  readonly workflowInput: (context: ClientContext, input: Input) => Promise<Prepared>;
}

/** An operation that starts a workflow and returns its handle. Waiting is a separate call. */
export function longOperation<
  R extends Route, Input extends object, Outcome, Progress, const Prepared extends Input,
  Whole extends z.ZodType = z.ZodType,
  Handle extends Run<Outcome, unknown> = Run<Outcome, Progress> & { readonly joined: boolean },
  Shape extends Fields = NoFields,
>(parts: Scoped<R, Shape> & {
  readonly workflow: Workflow<Input, Outcome, Progress>;
  /** Makes the workflow's input. */
  readonly prepare: Step<R, Shape, Prepared>;
  /** For a run that can also be steered. */
  readonly handle?:
    (context: ClientContext, started: Started<Outcome>, input: Input) => Promise<Handle>;
  readonly result?: Accepting<Whole, Outcome>;
}): Long<Taken<R, Shape>, Input, Handle> {
  const { workflow, prepare, handle } = parts;
  const { run: workflowInput, ...head } = define<Taken<R, Shape>, Input>(
    parts, { kind: 'run', workflowType: workflow.type }, prepare);
  const start = async (context: ClientContext, input: Input): Promise<Handle> => {
    const started = await startFor(context, workflow, input);
    return (handle?.(context, started, input) ?? runOf(context, workflow, started)) as never;
  };
  return {
    ...head, workflowInput,
    run: async (context, given) =>
      start(context, await workflowInput(context, given)).catch(rethrowCoded),
  };
}

async function sendToApi(
  context: ClientContext, route: Route, answer: Answer, input: Record<string, unknown>,
): Promise<unknown> {
  const api = await apiOf(context);
  const [method = '', path = ''] = route
    .replace(/{(\w+)}/g, (_, key: string) => encodeURIComponent(String(input[key]))).split(' ');
  const rest = Object.entries(input).filter(([key]) => !parametersOf(route).includes(key));
  if (hasBody(route)) return api.call(`${method} ${path}`, Object.fromEntries(rest));
  const query = new URLSearchParams(
    rest.map(([key, value]): [string, string] => [key, String(value)]));
  return answer.kind === 'list' ? api.list(path, query) : api.call(`${method} ${path}?${query}`);
}

export interface Served<Input, Read, Result> extends Definition<Input, Result, Result> {
  readonly read: (context: ClientContext, input: Input) => Read;
}

function served<Input, Read, Result>(
  parts: Parameters<typeof define>[0], answer: Answer,
): Served<Input, Read, Result> {
  const definition = define<Input, Result>(parts, answer,
    async (context, input) => await sendToApi(context, parts.route, answer, input) as Result);
  return {
    ...definition, runsIn: 'api',
    read: (context, input) => readFields(context, definition.fields, input as never) as Read,
  };
}

/** An operation that the API server implements. Its fields must read as their JSON. */
export const servedOperation = <
  R extends Route, Output extends z.ZodType, Shape extends Fields = NoFields,
>(
  parts: Scoped<R, Shape> & { readonly output: Output },
): Served<Taken<R, Shape>, Values<All<R, Shape>>, z.output<Output>> =>
  served(parts, { kind: 'value', output: parts.output });

export const servedList = <
  R extends Route, Item extends z.ZodType, Shape extends Fields = NoFields,
>(
  parts: Scoped<R, Shape> & Listing<Item> & { readonly item: Item },
): Served<Taken<R, Shape>, Values<All<R, Shape>>, readonly z.output<Item>[]> =>
  served(parts, listAnswer(parts.item, parts));
