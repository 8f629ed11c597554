/** Calls by an operation's name. Types, routes and rights come from its definition. */
import { useContext } from 'preact/hooks';
import type { AnswerOf, InputOf } from '../client/definition.ts';
import type * as definitions from '../client/operations/index.ts';
import type { Catalog, CatalogEntry } from '../contracts/api/catalog.ts';
import { hasBody, parametersOf, rolesOfAccess } from '../contracts/api/operation.ts';
import type { OperationView as Operation } from '../contracts/api/resources.ts';
import { change, follow, request, Session, useResource, type Resource } from './api.ts';
import type { HttpOperations } from './http-operations.ts';

type Defined = Omit<typeof definitions, 'default'>;
type Operations = HttpOperations & {
  [One in keyof Defined]: { input: InputOf<Defined[One]>; answer: AnswerOf<Defined[One]> };
};
export type Id = keyof Operations;
export type Input<One extends Id> = Operations[One]['input'];
export type Answer<One extends Id> = Operations[One]['answer'];
export type Item<One extends Id> = Answer<One> extends readonly (infer Row)[] ? Row : never;

let catalog: Catalog = {};

export async function loadCatalog(): Promise<void> {
  catalog = await request('GET', '../catalog.json');
}

export const entryOf = (id: Id): CatalogEntry => catalog[id]!;

/** The method, the path below `v1/` with its query, and the body. */
export function requestOf<One extends Id>(id: One, input: Input<One>): [string, string, object?] {
  const { route } = entryOf(id);
  const given = input as Record<string, string | undefined>;
  const [method = '', path = ''] = route
    .replace(/{(\w+)}/g, (_, key: string) => encodeURIComponent(given[key] ?? '')).split(' /v1/');
  const rest = Object.entries(given).filter((entry): entry is [string, string] =>
    entry[1] !== undefined && !parametersOf(route).includes(entry[0]));
  if (hasBody(route)) return [method, path, Object.fromEntries(rest)];
  return [method, rest.length === 0 ? path : `${path}?${new URLSearchParams(rest)}`];
}

/** Refreshes the page afterwards. A long operation has then only started. */
export const call = <One extends Id>(id: One, input: Input<One>): Promise<Answer<One>> =>
  change(...requestOf(id, input));

/** Like `call`, but waits for the end of a long operation, and throws its failure. */
export async function perform<One extends Id>(
  id: One, input: Input<One>, onProgress?: (operation: Operation) => void,
): Promise<Answer<One>> {
  const answer = await call(id, input);
  return entryOf(id).isLong ? follow(answer as Operation, onProgress) as never : answer;
}

/** Whether the user's roles allow an operation. The server also applies the policies. */
export function useMay(): (id: Id, project?: string) => boolean {
  const { grants } = useContext(Session);
  return (id, project) => {
    const { access, projects } = entryOf(id);
    if (access === 'public' || access === 'self') return true;
    return grants.some((grant) => rolesOfAccess[access].includes(grant.role)
      && (grant.project === undefined || projects === 'any'
        || (projects === 'own' && grant.project === project)));
  };
}

/** Keeps an answer current. A list comes whole without a `limit`; a null input reads nothing. */
export function useRead<One extends Id>(
  id: One, input: Input<One> | (Input<One> & { readonly limit: number }) | null,
  everyMs?: number | ((data: Answer<One> | undefined) => number),
): Resource<Answer<One>> {
  const { isList } = entryOf(id);
  return useResource(input && { parts: requestOf(id, input), isList }, everyMs);
}
