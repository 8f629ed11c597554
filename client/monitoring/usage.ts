/** Joins the parts of a usage series, which stay on the hosts that measured them. */
import { isEdge } from '../../contracts/edge/host.ts';
import {
  combine, hostSubject, stepsOf, usageFeature, usageRanges, vmSubject,
} from '../../contracts/monitoring/usage.ts';
import type { UsageRange, UsageSeries, UsageStep } from '../../contracts/monitoring/usage.ts';
import type { HostView } from '../../contracts/ownership.ts';
import type { ClientContext } from '../context.ts';
import { listHosts, readHistory } from '../forecast/host-history.ts';
import { findHost } from '../hosts.ts';
import { readEntry } from '../vms.ts';

const records = ({ facts }: HostView): boolean => facts.features.includes(usageFeature);

async function readSeries(
  context: ClientContext, hosts: readonly HostView[], subject: string, range: UsageRange,
): Promise<UsageSeries> {
  const { answers, problems } =
    await readHistory(context, { kind: 'series', subject, range }, hosts.filter(records));
  const parts = answers.map(({ host, answer }) =>
    ({ host, byTime: new Map(answer.map(({ atMs, summaries }) => [atMs, summaries])) }));
  const stepAt = (atMs: number): UsageStep => {
    const found = parts.filter(({ byTime }) => byTime.has(atMs));
    const summaries = found.map(({ byTime }) => byTime.get(atMs)!).reduce(combine, {});
    return {
      atMs, hosts: found.map(({ host }) => host),
      ...Object.fromEntries(Object.entries(summaries).map(([name, [value]]) => [name, value])),
    };
  };
  return {
    stepMs: usageRanges[range].stepMs, steps: stepsOf(range, context.world.now()).map(stepAt),
    notes: [...problems, ...hosts.filter((host) => !records(host))
      .map(({ facts }) => `${facts.name} records no usage until its runner is upgraded`)],
  };
}

export async function readHostUsage(
  context: ClientContext, { host, range }: { readonly host: string; readonly range: UsageRange },
): Promise<UsageSeries> {
  return readSeries(context, [findHost(host, await listHosts(context))], hostSubject, range);
}

export async function readVmUsage(
  context: ClientContext, { vm, range }: { readonly vm: string; readonly range: UsageRange },
): Promise<UsageSeries> {
  const entry = await readEntry(context, vm);
  // The ledger does not know all earlier hosts. Edge hosts are many, and on metered links.
  const mayHaveMoved = entry.changedAtMs >= stepsOf(range, context.world.now())[0]!;
  const hosts = (await listHosts(context)).filter((host) => host.facts.name === entry.owner
    || (mayHaveMoved && records(host) && !isEdge(host.facts)));
  return readSeries(context, hosts, vmSubject(entry), range);
}
