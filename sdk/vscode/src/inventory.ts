/** All hosts and VMs that the token may see. */
import { NovaCronError, type NovaCron, type Schemas } from '../../typescript/dist/index.js';

export type Host = Schemas['Host'];
export type Vm = Schemas['Vm'];

type ReadPage<Item> = (request: { params: { query: { limit: number; cursor?: string } } }) =>
  Promise<{ data?: { items: Item[]; nextCursor: string | null } }>;

async function allPages<Item>(read: ReadPage<Item>): Promise<Item[]> {
  const items: Item[] = [];
  for (let cursor: string | null = ''; cursor !== null;) {
    const { data } = await read({ params: { query: { limit: 1_000, ...(cursor && { cursor }) } } });
    items.push(...data!.items);
    cursor = data!.nextCursor;
  }
  return items;
}

export const listVms = (api: NovaCron): Promise<Vm[]> =>
  allPages<Vm>((request) => api.GET('/v1/vms', request));

/** Empty for a project's token, which may not list hosts. */
export const listHosts = (api: NovaCron): Promise<Host[]> =>
  allPages<Host>((request) => api.GET('/v1/hosts', request)).catch((error: unknown) => {
    if (error instanceof NovaCronError && error.code === 'api/forbidden') return [];
    throw error;
  });
