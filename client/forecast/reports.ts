/** Reports from the hosts' histories and the ledger. Their rows are flat, to fit a CSV. */
import { hourlyPrice, hoursPerMonth } from '../../contracts/cloud/cost.ts';
import { dayMs, hourMs, type HistoryAnswers } from '../../contracts/forecast/history.ts';
import { hostLabels, labelOf } from '../../contracts/placement/rules.ts';
import { gib } from '../../contracts/units.ts';
import type { CsvCell } from '../../lib/csv.ts';
import { exhaustionOf, hoursMin } from '../../lib/forecast/capacity.ts';
import { numberLabel, placementHosts } from '../../placement/fleet.ts';
import { readFleet } from '../../placement/fleet-reads.ts';
import { readPrices } from '../cloud/cloud-files.ts';
import type { ClientContext } from '../context.ts';
import { listHosts, readHistory } from './host-history.ts';

export type ReportRow = Readonly<Record<string, CsvCell>>;
export interface Report {
  readonly rows: readonly ReportRow[];
  /** What the rows leave out or assume. */
  readonly notes: readonly string[];
}

export type ReportName = 'capacity' | 'usage' | 'cost' | 'paths' | 'anomalies' | 'forecasts';

const iso = (atMs: number): string => new Date(atMs).toISOString().replace(/\.\d+/, '');
const total = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);

interface Resource {
  readonly capacityBytes: number;
  readonly usedBytes: number;
  readonly hourly: readonly (readonly [atMs: number, usedBytes: number])[];
}

/** Adds up the hosts of a site. Within a host's history, a missing hour repeats the one before. */
export function capacityRow(hosts: readonly Resource[], nowMs: number): ReportRow {
  const times = [...new Set(hosts.flatMap(({ hourly }) => hourly.map(([atMs]) => atMs)))]
    .sort((a, b) => a - b);
  const sums = times.map((atMs): [number, number] => [atMs, 0]);
  for (const { hourly } of hosts) {
    const own = new Map(hourly);
    let used = 0;
    for (const sum of sums) sum[1] += used = own.get(sum[0]) ?? used;
  }
  const capacityBytes = total(hosts.map((host) => host.capacityBytes));
  const usedBytes = total(hosts.map((host) => host.usedBytes));
  const trend = exhaustionOf(sums, capacityBytes - usedBytes);
  const at = (ms?: number | null): string | null =>
    (typeof ms === 'number' ? iso(nowMs + ms) : null);
  return {
    usedBytes, capacityBytes, historyHours: times.length,
    growthBytesPerDay: trend && Math.round(trend.growthPerDay), fullAt: at(trend?.likelyMs),
    fullEarliestAt: at(trend?.earliestMs), fullLatestAt: at(trend?.latestMs),
  };
}

async function capacity(context: ClientContext, days: number): Promise<Report> {
  const hosts = await listHosts(context);
  const { answers, problems } = await readHistory(context, { kind: 'hours', days }, hosts);
  const histories = new Map(answers.map(({ host, answer }) => [host as string, answer]));
  const sites = new Map<string, Record<'memory' | 'disk', Resource>[]>();
  const fleet = await readFleet(await context.backend.ledger(), []);
  for (const host of placementHosts(fleet.hosts, fleet.entries)) {
    const history: HistoryAnswers['hours'] | undefined = histories.get(host.host);
    if (history === undefined) continue;
    const site = labelOf(host.labels, 'site') ?? 'local';
    sites.set(site, [...sites.get(site) ?? [], {
      memory: {
        capacityBytes: host.memoryBytes, usedBytes: host.memoryBytes - host.memoryFreeBytes,
        hourly: history.hours.map((hour) => [hour.atMs, hour.memoryBytes]),
      },
      disk: {
        capacityBytes: history.diskBytes, usedBytes: history.diskUsedBytes,
        hourly: history.hours.map((hour) => [hour.atMs, hour.diskUsedBytes]),
      },
    }]);
  }
  const rows = [...sites].flatMap(([site, members]) => (['memory', 'disk'] as const).map(
    (resource): ReportRow => ({
      site, resource, hostCount: members.length,
      ...capacityRow(members.map((member) => member[resource]), context.world.now()),
    })));
  const isShort = rows.some((row) => row['growthBytesPerDay'] === null);
  return { rows, notes: [...problems, isShort ? `A forecast needs ${hoursMin} hours of history.`
    : 'EARLIEST to LATEST is an 80 % interval; "-" is not within five years.'] };
}

async function usage(context: ClientContext, days: number): Promise<Report> {
  const { answers, problems } = await readHistory(context, { kind: 'vms', days });
  const rows = answers.flatMap(({ host, answer }) => answer.map(({ vm, ...used }) =>
    ({ vm, host, ...used })));
  return { rows: rows.sort((a, b) => a.vm.localeCompare(b.vm)), notes: problems };
}

async function cost(context: ClientContext, days: number): Promise<Report> {
  const { backend, world } = context;
  const hosts = await listHosts(context);
  const { answers, problems } = await readHistory(context, { kind: 'vms', days }, hosts);
  const running = new Map((await (await backend.ledger()).listVms())
    .filter(({ desired }) => desired === 'running').map((entry) => [entry.vm as string, entry]));
  const prices = new Map(hosts.map(({ facts, settings }) =>
    [facts.name, numberLabel(hostLabels(settings), 'price')]));
  const onHosts = answers.flatMap(({ host, answer }) => answer.map((used) => {
    const [price = null, entry] = [prices.get(host), running.get(used.vm)];
    const presentGib = entry?.owner === host ? entry.spec.memoryBytes / gib : 0;
    return {
      vm: used.vm, place: host, hours: used.hours, costUsd: price && price * used.memoryGibHours,
      monthlyUsd: price && price * presentGib * hoursPerMonth,
    };
  }));
  const [{ cloudDir }, nowMs] = [await backend.config(), world.now()];
  const startMs = nowMs - nowMs % dayMs - (days - 1) * dayMs;
  const inClouds = [...running.values()].flatMap(({ vm, cloud, changedAtMs }) => {
    if (cloud === undefined) return [];
    const price = hourlyPrice(readPrices(cloudDir, cloud.cloud), cloud.instanceType);
    const hours = Math.max(0, nowMs - Math.max(startMs, changedAtMs)) / hourMs;
    return { vm, place: cloud.cloud, hours, costUsd: price && price * hours,
      monthlyUsd: price && price * hoursPerMonth };
  });
  const rows = [...onHosts, ...inClouds].sort((a, b) => a.vm.localeCompare(b.vm));
  const unpriced = [...new Set(rows.flatMap((row) => (row.costUsd === null ? row.place : [])))];
  const usd = (key: 'costUsd' | 'monthlyUsd'): string =>
    `$${total(rows.map((row) => row[key] ?? 0)).toFixed(2)}`;
  return { rows, notes: [
    ...problems, `Total: ${usd('costUsd')}; ${usd('monthlyUsd')} a month as the VMs run now.`,
    ...(unpriced.length === 0 ? [] : [`No price for ${unpriced.join(', ')}: give a host the label `
      + '`price` (US dollars a GiB-hour), or list a cloud in prices.yaml.']),
    ...(inClouds.length === 0 ? [] : ['A cloud VM counts with its instance price, from its last '
      + 'change in the ledger.']),
  ] };
}

async function paths(context: ClientContext): Promise<Report> {
  const [{ answers, problems }, models] =
    [await readHistory(context, { kind: 'paths' }), await readHistory(context, { kind: 'models' })];
  const rows = answers.flatMap(({ host, answer }) => answer.flatMap((one) =>
    (one.forecasts ?? [null]).map((forecast) => ({
      host, path: one.path, sampleCount: one.sampleCount, lastAt: iso(one.lastAtMs),
      horizonS: forecast?.horizonS ?? null, by: forecast?.by ?? null,
      p10BytesPerSecond: forecast?.p10 ?? null, p50BytesPerSecond: forecast?.p50 ?? null,
      p90BytesPerSecond: forecast?.p90 ?? null, isAnomalous: one.anomaly !== null,
    }))));
  return { rows, notes: [...problems, ...models.answers.flatMap(({ host, answer }) =>
    answer.filter(({ problem }) => problem !== null).map(({ name, problem }) =>
      `${host} does not run the model ${name}, and falls back to EWMA: ${problem}`))] };
}

async function anomalies(context: ClientContext): Promise<Report> {
  const { answers, problems } = await readHistory(context, { kind: 'anomalies' });
  return { notes: problems, rows: answers.flatMap(({ host, answer }) =>
    answer.map(({ path, ...anomaly }) => ({ host, path, ...anomaly }))) };
}

async function forecasts(context: ClientContext, days: number): Promise<Report> {
  const { answers, problems } = await readHistory(context, { kind: 'records' });
  const nowMs = context.world.now();
  const rows = answers.flatMap(({ host, answer }) => answer.map((one) => ({ host, ...one })))
    .filter(({ atMs }) => atMs >= nowMs - nowMs % dayMs - (days - 1) * dayMs)
    .sort((a, b) => a.atMs - b.atMs).map(({ atMs, ...record }) => {
      const { lowMs, highMs, actualMs } = record;
      const held = actualMs === null ? null : lowMs <= actualMs && actualMs <= highMs;
      return { at: iso(atMs), ...record, held };
    });
  return { rows, notes: problems };
}

type Reader = (context: ClientContext, days: number) => Promise<Report>;

export const reportReaders: Readonly<Record<ReportName, Reader>> =
  { capacity, usage, cost, paths, anomalies, forecasts };
