/** The workflows that reach a host's history and models through its task queue. */
import { setWorkflowOptions } from '@temporalio/workflow';
import type { HistoryQuery, PromotedModel } from '../../contracts/forecast/history.ts';
import type { HostName } from '../../contracts/identity.ts';
import { rethrowCoded } from '../failure-of.ts';
import { hostSteps } from '../step-options.ts';

export const readHostHistory = (
  { host, query }: { readonly host: HostName; readonly query: HistoryQuery },
): Promise<unknown> => hostSteps(host).readHistory(query).catch(rethrowCoded);

export const promoteModel = (
  { host, model }: { readonly host: HostName; readonly model: PromotedModel },
): Promise<void> => hostSteps(host).installModel({ model }).catch(rethrowCoded);

for (const workflow of [readHostHistory, promoteModel]) {
  setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, workflow as () => Promise<unknown>);
}
