/** EC2's query protocol: flat parameters in, XML out. */
import { refuse } from '../world.ts';
import type { Account, Kind, Resource, Tag } from './account.ts';

export class Query {
  readonly #entries: Map<string, string>;

  constructor(entries: Iterable<[string, string]>) {
    this.#entries = new Map(entries);
  }

  get = (name: string): string | undefined => this.#entries.get(name);

  require = (name: string): string => this.get(name)
    ?? refuse(400, 'MissingParameter', `The request must contain the parameter ${name}`);

  /** The values of NAME.1, NAME.2 and so on. */
  values = (name: string): string[] => this.list(name).map((item) => item.require(''));

  /** The structures NAME.1, NAME.2 and so on. */
  list(name: string): Query[] {
    const members = [...this.#entries].flatMap(([key, value]) => {
      const [, index, rest = ''] = new RegExp(`^${name}\\.(\\d+)(?:\\.(.+))?$`).exec(key) ?? [];
      return index === undefined ? [] : [{ index, entry: [rest, value] as [string, string] }];
    });
    return [...Map.groupBy(members, ({ index }) => index).values()]
      .map((group) => new Query(group.map(({ entry }) => entry)));
  }

  tags = (kind: Kind): Tag[] => this.list('TagSpecification')
    .filter((specification) => specification.get('ResourceType') === kind)
    .flatMap((specification) => specification.list('Tag'))
    .map((tag) => ({ Key: tag.require('Key'), Value: tag.require('Value') }));

  toJSON = (): unknown => [...this.#entries];
}

export type Action = (account: Account, query: Query) => object;

export const tagSet = ({ tags }: { tags: Tag[] }): object[] =>
  tags.map(({ Key, Value }) => ({ key: Key, value: Value }));

/** A Describe action. `view` gives a resource's XML, and the values that filters compare. */
export const describer = <K extends Kind>(
  kind: K, setName: string,
  view: (resource: Resource<K>, account: Account) => [object, Record<string, unknown>],
): Action => (account, query) => {
  const matches = account.visible(kind).flatMap((resource) => {
    const [fields, filters] = view(resource, account);
    const isMatch = query.list('Filter').every((filter) => {
      const name = filter.require('Name');
      if (!name.startsWith('tag:') && !(name in filters)) {
        refuse(400, 'InvalidParameterValue', `The filter '${name}' is invalid`);
      }
      const value = filters[name] ?? resource.tags.find(({ Key }) => `tag:${Key}` === name)?.Value;
      return filter.values('Value').includes(value as string);
    });
    const item = { ...fields, tagSet: tagSet(resource) };
    return isMatch ? [kind === 'instance' ? { instancesSet: [item] } : item] : [];
  });
  const { items, next } = account.world.page(matches, query.get('NextToken'));
  return { [setName]: items, nextToken: next };
};

export const tokenMismatch = (): never =>
  refuse(400, 'IdempotentParameterMismatch', 'The client token was used with other parameters');
