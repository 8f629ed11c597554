/** What the server adds to the operations on hosts and on the whole cluster. */
import { hash } from 'node:crypto';
import { z } from 'zod';
import { findHost } from '../../../client/hosts.ts';
import { requireKnown } from '../../../client/ledger/known-names.ts';
import { getStatus } from '../../../client/operations/cluster.ts';
import { drainHost, evacuateHost } from '../../../client/operations/evacuations.ts';
import { deployFunction } from '../../../client/operations/functions.ts';
import {
  cordonHost, readmitHost, removeHost, uncordonHost,
} from '../../../client/operations/hosts.ts';
import { labelHost } from '../../../client/operations/placement.ts';
import { listFlags, resetFlag, setFlag } from '../../../client/operations/rollouts.ts';
import { auditedInput } from '../../../contracts/api/audit.ts';
import type { HostView } from '../../../contracts/ownership.ts';
import { hostLabels } from '../../../contracts/placement/rules.ts';
import { actOnAlerts, alert, alertResult } from '../alert-actions.ts';
import { guard, tracked, type Handler } from '../defined.ts';
import { httpOperation, type Call } from '../operation.ts';

const hostViews = async ({ backend }: Call): Promise<readonly HostView[]> =>
  (await backend.ledger()).listHosts();

/** A flag's value on each host. */
async function flagState(call: Call, input: { readonly name: string }): Promise<object> {
  const { on = [], off = [] } =
    (await listFlags.run(call, {})).find(({ name }) => name === input.name) ?? {};
  return Object.fromEntries(
    [...on.map((host) => [host, 'on'] as const), ...off.map((host) => [host, 'off'] as const)]);
}

export const clusterHandlers: readonly Handler[] = [
  guard(getStatus, (call) => call.services.shared('status', () => getStatus.run(call, {}))),
  // An unknown host is a 404, not an operation that fails later.
  ...[evacuateHost, drainHost].map((one) => guard(one, async (call, input) => {
    await requireKnown(call, { hosts: [input.host] });
    return one.run(call, input);
  })),
  guard(deployFunction, (call, { module, ...input }) => {
    const bytes = Buffer.from(module as string, 'base64');
    call.trail.note({ input: auditedInput({ ...input, sha256: hash('sha256', bytes) }) });
    return deployFunction.run(call, { ...input, module: bytes });
  }),
  ...[cordonHost, uncordonHost, removeHost, readmitHost].map((one) =>
    tracked(one, async (call, { host }) => {
      const found = (await hostViews(call)).find(({ facts }) => facts.name === host);
      return { member: found !== undefined, cordoned: found?.cordoned };
    })),
  tracked(labelHost, async (call, { host }) =>
    ({ labels: hostLabels(findHost(host, await hostViews(call)).settings) })),
  tracked(setFlag, flagState),
  tracked(resetFlag, flagState),
];

export const receiveAlerts = httpOperation({
  id: 'receiveAlerts', route: 'POST /v1/alerts', access: 'operate', isLenient: true,
  resource: 'cluster', summary: 'Take the configured actions for an Alertmanager notification',
  input: { alerts: z.array(alert).max(1_000) },
  output: z.object({ results: z.array(alertResult) }),
  run: async (call, { alerts }) => ({ results: await actOnAlerts(call, alerts) }),
});
