/** Asks every host for a part of its history. A host that does not answer is named, not fatal. */
import type { HistoryAnswers, HistoryQuery } from '../../contracts/forecast/history.ts';
import { isSilent } from '../../contracts/limits.ts';
import type { HostView } from '../../contracts/ownership.ts';
import type { ClientContext } from '../context.ts';
import { failureOfError } from '../failure-of-error.ts';
import { readRequestId } from '../parse.ts';

const hostsAtOnce = 32;
/** Ends the wait for a runner that is too old to have a history. */
const answerMsMax = 30_000;

export interface HostAnswers<T> {
  readonly answers: readonly { readonly host: string; readonly answer: T }[];
  /** One line for each host that is missing. */
  readonly problems: readonly string[];
}

export const listHosts = async ({ backend }: ClientContext): Promise<HostView[]> =>
  (await (await backend.ledger()).listHosts())
    .toSorted((a, b) => a.facts.name.localeCompare(b.facts.name));

/** Runs a short workflow for each host. Each has its own, which keeps the histories small. */
export async function onHosts<T>(
  context: ClientContext, hosts: readonly HostView[], type: string, input: object,
): Promise<HostAnswers<T>> {
  const { runProbe } = await import('../temporal/runs.ts');
  const temporal = await context.backend.temporal();
  const request = readRequestId({ text: undefined, world: context.world });
  const answers: { host: string; answer: T }[] = [];
  const problems = hosts.filter(isSilent).map(({ facts }) => `${facts.name} is silent`);
  const names = hosts.filter((host) => !isSilent(host)).map(({ facts }) => facts.name);
  while (names.length > 0) {
    const batch = await Promise.all(names.splice(0, hostsAtOnce).map((host) =>
      runProbe<T>(temporal, {
        type, workflowId: `${type}/${host}/${request}`, input: { host, ...input },
        workflowExecutionTimeout: answerMsMax,
      }).then((answer) => [{ host, answer }], (error: unknown) => {
        const { code, message, detail } = failureOfError(error);
        problems.push(code === 'internal' ? `${host} did not answer (${detail})`
          : `${host}: ${message} (${detail})`);
        return [];
      })));
    answers.push(...batch.flat());
  }
  return { answers, problems };
}

export const readHistory = async <Query extends HistoryQuery>(
  context: ClientContext, query: Query, hosts?: readonly HostView[],
): Promise<HostAnswers<HistoryAnswers[Query['kind']]>> =>
  onHosts(context, hosts ?? await listHosts(context), 'readHostHistory', { query });
