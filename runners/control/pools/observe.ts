/** Reads what a pass needs from the ledger, Temporal and Prometheus. */
import type { Client } from '@temporalio/client';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { readRecord, type RecordLedger } from '../../../client/ledger/records.ts';
import { isEdge } from '../../../contracts/edge/host.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { ProjectNetwork } from '../../../contracts/firewall/rules.ts';
import type { VmRequest } from '../../../contracts/input/vm-request.ts';
import type { LedgerKeeping } from '../../../contracts/ledger-group.ts';
import { isSilent } from '../../../contracts/limits.ts';
import type { Ledger } from '../../../contracts/ownership.ts';
import { poolLabel } from '../../../contracts/pools/pool.ts';
import type { Member, Pool, Revision } from '../../../contracts/pools/pool.ts';
import { revisionOf, type PoolSetup } from '../../../lib/templates/pool-member.ts';
import { highestSample } from '../rollout/prometheus.ts';
import { readRuns } from './member-runs.ts';
import type { Observation } from './observation.ts';

export interface Sources {
  readonly ledger: Ledger & RecordLedger & Pick<LedgerKeeping, 'listProjects'>;
  readonly prometheusUrl: string | null;
}

export async function readSetup({ ledger }: Sources, pool: Pool): Promise<PoolSetup> {
  const { project: name } = pool.settings;
  if (name === undefined) return { pool, project: undefined, isIsolated: false };
  const network = await readRecord<ProjectNetwork>(ledger, 'project-network', name);
  // The ledger refuses the members of a project that is gone.
  const project = (await ledger.listProjects()).find((one) => one.name === name)
    ?? { name, quota: {}, segments: [], templates: [] };
  return { pool, project, isIsolated: network?.value.isolation === true };
}

export async function readWanted(
  { ledger }: Sources, setup: PoolSetup,
): Promise<Revision | { readonly problem: string }> {
  const template = await readRecord<VmRequest>(ledger, 'template', setup.pool.settings.template);
  try {
    return revisionOf(setup, template?.value);
  } catch (error) {
    if (error instanceof CodedError) return { problem: error.detail };
    throw error;
  }
}

const readQuery = async (url: string | null, query: string | undefined): Promise<number | string> =>
  (query === undefined ? 'it has no query' : highestSample(url, query).then(
    ([value]) => (value === undefined ? 'its query returns no data'
      : value < 0 || value === Number.MAX_VALUE ? 'its query is negative or infinite' : value),
    (error: unknown) => failureOfError(error).detail));

export async function observe(
  { ledger, prometheusUrl }: Sources, client: Client, pool: Pool, members: readonly Member[],
): Promise<Omit<Observation, 'wanted'>> {
  // The runs come before the entries, so that a run which has ended shows in those.
  const [runs, queried] = await Promise.all(
    [readRuns(client, members), readQuery(prometheusUrl, pool.settings.query)]);
  const vms = members.map(({ vm }) => vm);
  const [entries, hosts, health, cpu] = await Promise.all([
    ledger.listVms({ keys: [`label:${poolLabel}=${pool.name}`] }), ledger.listHosts(),
    ledger.readReports('health', vms), ledger.readReports('cpu', vms),
  ]);
  const core = hosts.filter(({ facts }) => !isEdge(facts));
  return {
    pool, runs, queried, nowMs: Date.now(), entries: new Map(entries.map((one) => [one.vm, one])),
    health: new Map(health?.map((one) => [one.vm, one])),
    cpuPercent: new Map(cpu?.map(({ vm, percent }) => [vm, percent])),
    silentHosts: new Set(hosts.filter(isSilent).map(({ facts }) => facts.name)),
    areMostHostsSilent: 2 * core.filter(isSilent).length > core.length,
  };
}
