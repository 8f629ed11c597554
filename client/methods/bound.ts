/** The operations as functions of one client. */
import type { ClientContext } from '../context.ts';
import type { Definition, InputOf, ResultOf } from '../definition.ts';
import type { WaitOptions } from '../follow.ts';
import * as definitions from '../operations/index.ts';

type Definitions = typeof definitions;
type Bound<One extends Definition> = object extends InputOf<One>
  ? (input?: InputOf<One>) => Promise<ResultOf<One>>
  : (input: InputOf<One>) => Promise<ResultOf<One>>;

/** See docs/reference/operations.md. A long operation returns a `Run` once it has started. */
export type Operations = { readonly [Id in keyof Definitions]: Bound<Definitions[Id]> };

/** What remains of the input for a method that takes some fields as arguments. */
export type OptionsOf<Id extends keyof Definitions, Taken extends string = never> =
  Omit<InputOf<Definitions[Id]>, Taken>;

export const operationsOf = (context: ClientContext): Operations => Object.fromEntries(
  Object.entries<Definition>(definitions)
    .map(([id, { run }]) => [id, (input: never) => run(context, input)])) as unknown as Operations;

/** Separates the options of the wait from an operation's input. */
export function splitWait<Options extends WaitOptions<never>>(
  { onProgress, signal, ...input }: Options,
): {
  input: Omit<Options, 'onProgress' | 'signal'>;
  wait: { onProgress: Options['onProgress']; signal: AbortSignal | undefined };
} {
  signal?.throwIfAborted();
  return { input, wait: { onProgress, signal } };
}
