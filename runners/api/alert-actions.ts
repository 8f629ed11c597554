/** Acts on Alertmanager's notifications: once for each alert, and within an hourly limit. */
import { createHash } from 'node:crypto';
import { z } from 'zod';
import { failureOfError } from '../../client/failure-of-error.ts';
import { findHost } from '../../client/hosts.ts';
import { drainHost } from '../../client/operations/evacuations.ts';
import { cordonHost } from '../../client/operations/hosts.ts';
import { rebalance } from '../../client/operations/placement.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { ApiConfig } from './config.ts';
import type { Call } from './operation.ts';
import { startOperation } from './workflow-runs.ts';

const hourMs = 3_600_000;
/** An alert that fires for longer is acted on again. */
const rememberedMs = 30 * 24 * hourMs;
/** Expired alerts that are removed for each new one, within the size of a proposal. */
const pruneCount = 10;

type Action = ApiConfig['alerts']['actions'][string];

/** The part of Alertmanager's webhook payload, version 4, that is used. */
export const alert = z.object({
  status: z.enum(['firing', 'resolved']),
  labels: z.record(z.string(), z.string()),
  fingerprint: z.string(),
  startsAt: z.string(),
});
type Alert = z.infer<typeof alert>;

export const alertResult = z.object({
  alert: z.string(), action: z.string(), host: z.string().optional(),
  result: z.enum(['started', 'dry-run', 'repeated', 'over-limit', 'failed']),
  detail: z.string().optional(),
}).meta({ id: 'AlertResult' });
type Result = Pick<z.infer<typeof alertResult>, 'result' | 'detail'>;

const actions: Readonly<Record<Action, {
  /** The operation whose policy applies. */
  readonly id: string;
  readonly run: (call: Call, host: string, request: string) => Promise<unknown>;
}>> = {
  cordon: { id: 'cordonHost', run: (call, host) => cordonHost.run(call, { host }) },
  drain: { id: 'drainHost', run: (call, host, request) =>
    startOperation(call, (caller) => drainHost.run(caller, { host, request })) },
  rebalance:
    { id: 'rebalance', run: (call) => startOperation(call, (caller) => rebalance.run(caller, {})) },
};

async function act(call: Call, action: Action, one: Alert): Promise<Result> {
  const { principal, backend, services: { config, policy, state: { handledAlerts }, now } } = call;
  const { id, run } = actions[action];
  const host = action === 'rebalance' ? undefined : one.labels['host'];
  const denial = policy({ principal, action: { id, access: 'operate' }, project: undefined, host });
  if (denial !== null) throw new CodedError('api/forbidden', `${id}: ${denial}`);
  if (action !== 'rebalance') {
    if (host === undefined) throw new CodedError('input/invalid', 'the alert has no label `host`');
    findHost(host, await (await backend.ledger()).listHosts());
  }
  if (config.alerts.dryRun) return { result: 'dry-run' };
  // Alertmanager repeats an alert with the same fingerprint and start.
  const request = `alert-${
    createHash('sha256').update(`${one.fingerprint} ${one.startsAt}`).digest('hex').slice(0, 16)}`;
  const result = await handledAlerts.update((times): Result['result'] => {
    const isExpired = (key: string): boolean => (times.get(key) ?? 0) < now() - rememberedMs;
    if (!isExpired(request)) return 'repeated';
    const recentCount = [...times.values()].filter((atMs) => atMs > now() - hourMs).length;
    if (recentCount >= config.alerts.actionsPerHour) return 'over-limit';
    for (const key of [...times.keys()].filter(isExpired).slice(0, pruneCount)) times.delete(key);
    times.set(request, now());
    return 'started';
  });
  if (result !== 'started') return { result };
  await run(call, host ?? '', request).catch(async (error: unknown) => {
    // The next notification tries again, under the same request id.
    await handledAlerts.force([[request, null]]);
    throw error;
  });
  return { result };
}

/** One result for each firing alert that has an action. */
export async function actOnAlerts(
  call: Call, alerts: readonly Alert[],
): Promise<z.infer<typeof alertResult>[]> {
  const { config, log } = call.services;
  const configured = new Map(Object.entries(config.alerts.actions));
  const results = [];
  for (const one of alerts) {
    const { alertname: name = '', host } = one.labels;
    const action = configured.get(name);
    if (one.status !== 'firing' || action === undefined) continue;
    const outcome = await act(call, action, one).catch((error: unknown): Result => {
      const { code, message, detail } = failureOfError(error);
      // Alertmanager retries after a status of 5xx.
      if (code.endsWith('/unreachable')) throw error;
      return { result: 'failed', detail: `${message}: ${detail}` };
    });
    const row = { alert: name, action, host, ...outcome };
    log.info(row, 'alert received');
    results.push(row);
  }
  return results;
}
