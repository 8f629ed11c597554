/** Asks every host for a part of its history. A host that does not answer is named, not fatal. */
import { randomUUID } from 'node:crypto';
import type { HistoryAnswers, HistoryQuery } from '../../contracts/forecast/history.ts';
import { isSilent } from '../../contracts/limits.ts';
import type { HostView } from '../../contracts/ownership.ts';
import type { ClientContext } from '../context.ts';
import { failureOfError } from '../failure-of-error.ts';
import { hostsAtOnce, readDirectly } from '../host-status/direct-reads.ts';
import { runProbe } from '../temporal/runs.ts';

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

/** Throws temporal/unreachable if that has left it without any answer. */
async function askEach<T>(
  hosts: readonly HostView[], ask: (host: HostView) => Promise<T>,
): Promise<HostAnswers<T>> {
  const answers: { host: string; answer: T }[] = [];
  const problems = hosts.filter(isSilent).map(({ facts }) => `${facts.name} is silent`);
  const outages: unknown[] = [];
  const waiting = hosts.filter((host) => !isSilent(host));
  while (waiting.length > 0) {
    const batch = await Promise.all(waiting.splice(0, hostsAtOnce).map(async (view) => {
      const host = view.facts.name;
      try {
        return [{ host, answer: await ask(view) }];
      } catch (error) {
        const { code, message, detail } = failureOfError(error);
        if (code === 'temporal/unreachable') outages.push(error);
        problems.push(code === 'internal' ? `${host} did not answer (${detail})`
          : `${host}: ${message} (${detail})`);
        return [];
      }
    }));
    answers.push(...batch.flat());
  }
  if (answers.length === 0 && outages.length > 0) throw outages[0];
  return { answers, problems };
}

async function runOnHost<T>(
  { backend }: ClientContext, { facts: { name: host } }: HostView, type: string, input: object,
): Promise<T> {
  return runProbe<T>(await backend.temporal(), {
    type, workflowId: `${type}/${host}/${randomUUID()}`, input: { host, ...input },
    workflowExecutionTimeout: answerMsMax,
  });
}

/** Runs a short workflow for each host. Each has its own, which keeps the histories small. */
export const onHosts = <T>(
  context: ClientContext, hosts: readonly HostView[], type: string, input: object,
): Promise<HostAnswers<T>> => askEach(hosts, (host) => runOnHost<T>(context, host, type, input));

export async function readHistory<Query extends HistoryQuery>(
  context: ClientContext, query: Query, hosts?: readonly HostView[],
): Promise<HostAnswers<HistoryAnswers[Query['kind']]>> {
  type Answer = HistoryAnswers[Query['kind']];
  return askEach<Answer>(hosts ?? await listHosts(context), async (host) =>
    await readDirectly(context.backend, host, query)
      ?? await runOnHost<Answer>(context, host, 'readHostHistory', { query }));
}
