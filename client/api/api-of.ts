/** The API server of a client's configuration. */
import type { ClientContext } from '../context.ts';
import type { ApiCaller } from './api-caller.ts';

/** Loads the caller on use, with the libraries that sign its requests. */
export const apiOf = async ({ backend }: Pick<ClientContext, 'backend'>): Promise<ApiCaller> =>
  new (await import('./api-caller.ts')).ApiCaller(await backend.config());
