/** Asks every host and a control worker whether it can use a repository. */
import { randomUUID } from 'node:crypto';
import { isEdge } from '../../contracts/edge/host.ts';
import type { HostName } from '../../contracts/identity.ts';
import { isSilent } from '../../contracts/limits.ts';
import type { HostView, VmSummary } from '../../contracts/ownership.ts';
import {
  repositoryCheckFeature, repositoryCheckTiming, repositoryStatusType,
} from '../../contracts/recovery/repository-check.ts';
import type {
  RepositoryUsers, RepositoryVerdict, RepositoryStatusInput,
} from '../../contracts/recovery/repository-check.ts';
import { findRepository } from '../../lib/repository/registry.ts';
import { markDirectory } from '../../lib/repository/usability.ts';
import type { ClientContext } from '../context.ts';

const notChecked = (reason: string): RepositoryVerdict => ({ state: 'not-checked', reason });

/** Why the host is not asked, or null. */
export function reasonToSkip(
  host: HostView, entries: readonly VmSummary[], repository: string,
): string | null {
  const { facts } = host;
  if (isSilent(host)) return 'it is offline';
  if (!facts.features.includes(repositoryCheckFeature)) return 'its runner is too old';
  // The ledger tells an edge host only of the repositories that protect its VMs.
  const isKnown = !isEdge(facts) || entries.some(({ owner, protection }) =>
    owner === facts.name && protection?.repository === repository);
  return isKnown ? null : 'it is an edge host with no VM protected there';
}

async function runTrial(
  { backend }: ClientContext, input: RepositoryStatusInput,
): Promise<RepositoryUsers> {
  const [client, { runProbe }] =
    await Promise.all([backend.temporal(), import('../temporal/runs.ts')]);
  return runProbe<RepositoryUsers>(client, {
    type: repositoryStatusType, input, workflowId: `repository-status/${randomUUID()}`,
    workflowExecutionTimeout: repositoryCheckTiming.runMsMax,
    staticSummary: `check of ${input.repository} on every host`,
  });
}

/**
 * Returns a verdict for each host, by name. If this machine can use a directory, the others must
 * see that same directory, and not a copy of it.
 */
export async function checkRepositoryUsers(
  context: ClientContext, repository: string, { isUsableHere }: { readonly isUsableHere: boolean },
): Promise<RepositoryUsers> {
  const ledger = await context.backend.ledger();
  const [entry, views, entries] = await Promise.all([findRepository(ledger, repository),
    ledger.listHosts(), ledger.listVms({ keys: ['protected'], form: 'summary' })]);
  const all = views.map((view) =>
    ({ host: view.facts.name as HostName, reason: reasonToSkip(view, entries, repository) }))
    .toSorted((a, b) => a.host.localeCompare(b.host));
  const heard = await runTrial(context, {
    repository, mark: isUsableHere ? await markDirectory(entry) : undefined,
    hosts: all.filter(({ reason }) => reason === null).map(({ host }) => host),
  }).catch(() => null);
  const unheard = 'Temporal or the control worker is down or too old';
  return {
    controlWorker: heard?.controlWorker ?? notChecked(unheard),
    hosts: all.map(({ host, reason }) => heard?.hosts.find((one) => one.host === host)
      ?? { host, ...notChecked(reason ?? unheard) }),
  };
}
