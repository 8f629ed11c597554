/** Reads several clusters through their API servers. One that does not answer hides no other. */
import { z } from 'zod';
import * as resources from '../../contracts/api/resources.ts';
import { drillOutcome } from '../../contracts/api/results/recovery.ts';
import { isEdge } from '../../contracts/edge/host.ts';
import { CodedError, type FailureReport } from '../../contracts/failures.ts';
import { nameField, optional, pathField, textField } from '../../contracts/input/fields.ts';
import { readConfigFile, readInputText } from '../../lib/input-file.ts';
import { callApi, listPages } from '../api/api-caller.ts';
import { failureOfError } from '../failure-of-error.ts';

const clusterCountMax = 100;
const drillCountMax = 50;

const clusterAccess = z.strictObject({
  name: nameField(40, 'east'),
  url: textField(/^(https:\/\/[^\s@]+|http:\/\/(127\.0\.0\.1|localhost|\[::1\])(:\d+)?\/?)$/,
    'an https URL without a password, e.g. https://east.example.net:7443 (http only on loopback)'),
  tokenPath: pathField,
  caPath: optional(pathField),
});
type ClusterAccess = z.infer<typeof clusterAccess>;

export const clustersFile = z.strictObject({
  clusters: z.array(clusterAccess).min(1).max(clusterCountMax).refine(
    (all) => new Set(all.map(({ name }) => name)).size === all.length, 'each name only once'),
});

/** Only the fields that are used, so that other releases can answer. */
const answers = {
  status: resources.status.pick({ parts: true }),
  hosts: resources.host.pick({ host: true, silent: true })
    .extend({ facts: z.object({ features: z.string().array() }) }),
  vms: resources.vm.pick({ vm: true, state: true, host: true, cloud: true }),
  protections: resources.protection.pick({ vm: true, rpoMs: true, pointAgeMs: true, missed: true }),
  drills: z.object({ items: z.array(z.object({ signed: drillOutcome.optional() })) }),
};

export interface LastDrill {
  readonly vm: string;
  readonly passed: boolean;
  readonly endedAtMs: number;
}

export interface ClusterOverview {
  readonly name: string;
  readonly url: string;
  readonly state: 'up' | 'degraded' | 'unknown';
  /** Its parts and hosts that are down. An edge host may be away. */
  readonly down: readonly string[];
  readonly vms: readonly (z.infer<typeof answers.vms> & {
    readonly protection: z.infer<typeof answers.protections> | null;
  })[];
  /** Also of the VMs of other clusters, because a drill runs at the recovery site. */
  readonly drills: readonly LastDrill[];
  /** The first request that failed. */
  readonly failure: FailureReport | null;
}

function lastDrills({ items }: z.infer<typeof answers.drills>): LastDrill[] {
  const rows = items.flatMap(({ signed }) => signed?.report ?? [])
    .filter(({ outcome }) => outcome !== 'cancelled').toSorted((a, b) => a.endedAtMs - b.endedAtMs)
    .flatMap(({ sites, outcome, endedAtMs }) => sites.flatMap(({ vms }) => vms)
      .map(({ vm }) => ({ vm, passed: outcome === 'passed', endedAtMs })));
  return [...new Map(rows.map((row) => [row.vm, row])).values()];
}

async function readCluster({ name, tokenPath, ...server }: ClusterAccess) {
  const failures: FailureReport[] = [];
  const call = async <Result>(route: string): Promise<Result> =>
    callApi(server, { route, token: readInputText(tokenPath).trim() });
  const read = <Value>(schema: z.ZodType<Value>, answer: Promise<unknown>) =>
    answer.then((value) => schema.safeParse(value).data ?? Promise.reject(
      new CodedError('api/unreachable', `${server.url} does not answer as NovaCron does`)))
      .catch((error: unknown) => void failures.push(failureOfError(error)));
  const [status, hosts = [], vms = [], protections = [], drills] = await Promise.all([
    read(answers.status, call('GET /v1/status')),
    read(answers.hosts.array(), listPages(call, '/v1/hosts')),
    read(answers.vms.array(), listPages(call, '/v1/vms')),
    read(answers.protections.array(), listPages(call, '/v1/protections')),
    read(answers.drills, call(`GET /v1/drills?limit=${drillCountMax}`)),
  ]);
  const down = [
    ...status?.parts.filter(({ problem }) => problem !== null).map((part) => part.name) ?? [],
    ...hosts.filter(({ silent, facts }) => silent && !isEdge(facts)).map(({ host }) => host),
  ];
  const protectionOf = new Map(protections.map((one) => [one.vm, one]));
  return {
    name, url: server.url, down, failure: failures[0] ?? null,
    state: status === undefined ? 'unknown' : down.length + failures.length > 0 ? 'degraded' : 'up',
    vms: vms.map((one) => ({ ...one, protection: protectionOf.get(one.vm) ?? null })),
    drills: drills === undefined ? [] : lastDrills(drills),
  } satisfies ClusterOverview;
}

export const readClusters = (path: string): Promise<ClusterOverview[]> =>
  Promise.all(readConfigFile({ path, schema: clustersFile }).clusters.map(readCluster));
