/** Makes rows of the operation table from the definitions in client/operations. */
import { z } from 'zod';
import { commandPathOf } from '../../client/definition.ts';
import type { Definition, InputOf, ResultOf, Served } from '../../client/definition.ts';
import type { Field } from '../../client/input/field.ts';
import type { Run } from '../../client/run.ts';
import type { Frozen } from '../../contracts/api/operation.ts';
import { steeredMigration } from './member-limits.ts';
import { listRow, longRow, rowOf, withChanges, type Call, type Operation } from './operation.ts';

type Step<Input, Result = unknown> = (call: Call, input: Input) => Promise<Result>;

/** What the server adds to a definition. */
export interface Handler {
  readonly definition: Definition;
  readonly run?: Step<never> | undefined;
  readonly state?: Step<never> | undefined;
}

/** Wraps an operation, to withhold from a caller what the policy cannot express. */
export const guard = <One extends Definition>(
  definition: One, run: Step<InputOf<One>, ResultOf<One>>,
): Handler => ({ definition, run });

/** `state` reads what the operation changes, and the audit log records the difference. */
export const tracked = <One extends Definition>(
  definition: One, state: Step<InputOf<One>>,
): Handler => ({ definition, state });

/** Implements an operation whose state this server keeps. */
export const serve = <Input, Read, Result>(
  definition: Served<Input, Read, Result>, run: Step<Read, NoInfer<Frozen<Result>>>,
  state?: Step<Input>,
): Handler =>
  ({ definition, state, run: (call, input) => run(call, definition.read(call, input)) });

/** Throws if a definition has two handlers, because the later one could drop a `guard`. */
export function handlersByDefinition(handlers: readonly Handler[]): Map<Definition, Handler> {
  const found = new Map<Definition, Handler>();
  for (const handler of handlers) {
    const { definition } = handler;
    if (found.has(definition)) {
      throw new Error(`${definition.route} has two handlers in runners/api/operations; merge them`);
    }
    found.set(definition, handler);
  }
  return found;
}

function schemaOf(type: z.ZodType, { presence, fallback, flag }: Field): z.ZodType {
  // The help of a `--no-` flag describes the opposite of its field.
  const help = fallback === true ? undefined : flag?.help;
  const isNamed = type.meta()?.id !== undefined;
  const described = help && !type.description && !isNamed ? type.describe(help) : type;
  const isSettled = presence === 'required' || type.safeParse(undefined).success;
  return isSettled ? described : described.optional();
}

/** The fields that come from the request's headers and from what was authorised. */
const impliedInput = (call: Call, { fields, resource, changes }: Definition): object => ({
  ...('request' in fields && { request: call.request }),
  ...(resource === 'migration'
    && { migration: changes ? steeredMigration(call) : call.resource.migration }),
});

export function rowOfDefinition(id: string, definition: Definition, handler?: Handler): Operation {
  const { fields, answer, present, changes, command, runsIn, resource } = definition;
  if (handler?.run === undefined && (runsIn === 'api' || resource === 'projects')) {
    throw new Error(`${id} needs a handler in runners/api/operations, to serve or to filter it`);
  }
  const head = {
    ...definition, id, ...(!changes && { isUnaudited: true as const }),
    cli: command === undefined ? [] : [commandPathOf(command)],
    input: Object.fromEntries(Object.entries(fields)
      .flatMap(([key, one]) => (one.json === null ? [] : [[key, schemaOf(one.json, one)]]))),
  };
  const run: Step<object> = async (call, given) => {
    const input = { ...given, ...impliedInput(call, definition) } as never;
    const result = await (handler?.run ?? definition.run)(call, input);
    return present === undefined ? result : present(result as never, call);
  };
  switch (answer.kind) {
    case 'value':
      return rowOf(head,
        { output: answer.output, run: handler?.state ? withChanges(run, handler.state) : run });
    case 'run': return longRow(head, run as Step<object, Run<unknown>>);
    case 'list':
      return listRow(head, answer, (call, input, limit) =>
        run(call, { ...input, ...('limit' in fields && { limit }) }) as Promise<never[]>);
  }
}
