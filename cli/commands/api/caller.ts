/** The API server, for the commands whose state it keeps. */
import type { ApiCaller } from '../../../client/api/api-caller.ts';
import type { Context } from '../../context.ts';

export const apiOf = async ({ backend }: Pick<Context, 'backend'>): Promise<ApiCaller> =>
  new (await import('../../../client/api/api-caller.ts')).ApiCaller(await backend.config());

export const timeText = (ms: number): string => new Date(ms).toISOString().replace(/\.\d+/, '');
