/** Generates docs/reference/metrics.md by registering each process's real metrics. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Registry } from 'prom-client';
import { installationRoot } from '../../lib/installation.ts';
import { markdownTable } from '../../lib/table.ts';

type Register = (...parameters: unknown[]) => unknown;

/**
 * Every module that defines metrics, its function that registers them, and the processes that
 * serve them. The function is called with a registry and a placeholder; nothing is collected.
 */
const sources: readonly (readonly [title: string, source: string, name: string])[] = [
  ['Every process', 'runners/certificate-metrics.ts', 'registerCertificateMetrics'],
  ['Host runner', 'runners/host/host-metrics.ts', 'registerHostMetrics'],
  ['Host runner: repairs', 'runners/host/health/host-health.ts', 'registerRepairMetrics'],
  ['Host runner: volumes', 'runners/host/fencing/volume-access.ts', 'registerVolumeMetrics'],
  ['Host runner: VMs', 'runners/metrics/guest-metrics.ts', 'registerGuestMetrics'],
  ['Host runner with gossip', 'runners/host/gossip/gossip-metrics.ts', 'registerGossipMetrics'],
  ['Host runner: replication', 'runners/host/recovery/replication/replication-metrics.ts',
    'registerReplicationMetrics'],
  ['Host runner: cluster backups', 'runners/host/backup-copies.ts', 'registerBackupMetrics'],
  ['Control worker', 'runners/metrics/control-metrics.ts', 'registerControlMetrics'],
  ['Host runner: forecasts', 'runners/host/forecast/forecast-metrics.ts',
    'registerForecastMetrics'],
  ['Ledger', 'runners/ledger/ledger-metrics.ts', 'registerLedgerMetrics'],
  ['Ledger: the cluster', 'runners/metrics/cluster-metrics.ts', 'registerClusterMetrics'],
  ['API server', 'runners/api/request-metrics.ts', 'registerRequestMetrics'],
  ['API server: cost', 'runners/api/chargeback/cost-metrics.ts', 'registerCostMetrics'],
  ['API server: drift', 'runners/api/apply/drift-metrics.ts', 'registerDriftMetrics'],
  ['Site replica', 'runners/site/site-metrics.ts', 'registerSiteMetrics'],
];

const preface = [
  'Each process serves these at `/metrics` on its `metrics` address, with the labels `process` and',
  '`name`. It also serves the standard Node.js metrics (`novacron_process_*`,',
  '`novacron_nodejs_*`); host runners and control workers add those of the Temporal SDK',
  '(`temporal_*`). See [monitoring](../operations/monitoring.md) for alerts and dashboards.',
];

interface Metric {
  readonly name: string;
  readonly type: string;
  readonly help: string;
  readonly labelNames: readonly string[];
}

async function metricsOf(source: string, name: string): Promise<Metric[]> {
  const exported = await import(join(installationRoot, source)) as Record<string, Register>;
  const register = exported[name];
  if (register === undefined) throw new Error(`${source} does not export ${name}`);
  const registry = new Registry();
  // Every property is present, so that metrics of optional features are registered too.
  const placeholder: object = new Proxy(() => undefined, { get: () => placeholder });
  register(registry, placeholder);
  return registry.getMetricsAsArray() as unknown as Metric[];
}

/** Product code that defines or names a metric which the page would lack. */
function missingFrom(names: ReadonlySet<string>): string[] {
  const paths = globSync('{activities,client,infra,lib,runners}/**/*.ts', { cwd: installationRoot })
    .filter((path) => !path.endsWith('.test.ts') && !path.startsWith('infra/docs/'));
  return paths.flatMap((path) => {
    const text = readFileSync(join(installationRoot, path), 'utf8');
    if (!text.includes('prom-client') || !/['`]novacron_\w/.test(text)) return [];
    if (!sources.some(([, source]) => source === path)) {
      return [`${path} defines metrics: add it to the sources in infra/docs/metrics-page.ts`];
    }
    return [...text.matchAll(/'(novacron_\w+)'/g)].filter(([, name = '']) => !names.has(name))
      .map(([, name]) => `${path}: its register function does not register ${name}`);
  });
}

/** The page without its notice, its metrics, and one problem for each metric that it lacks. */
export async function metricsPage(
): Promise<{ text: string; names: ReadonlySet<string>; problems: string[] }> {
  const lines = ['# Metrics', '', ...preface, ''];
  const names = new Set<string>();
  for (const [title, source, registerName] of sources) {
    const metrics = await metricsOf(source, registerName);
    for (const { name } of metrics) names.add(name);
    const rows = metrics.map(({ name, type, labelNames, help }) =>
      [`\`${name}\``, type, labelNames.map((label) => `\`${label}\``).join(', '), help]);
    lines.push(
      `## ${title}`, '', ...markdownTable(['Metric', 'Type', 'Labels', 'Meaning'], rows), '');
  }
  return { text: lines.join('\n'), names, problems: missingFrom(names) };
}
