/** The shipped rules and dashboards against the metric catalogue, and the collectors' arithmetic. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Registry } from 'prom-client';
import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { failureReport } from '../../contracts/failures.ts';
import { runResultOf } from '../../contracts/run-end.ts';
import { metricsPage } from '../../infra/docs/metrics-page.ts';
import { dashboardFiles } from '../../infra/monitoring/dashboards.ts';
import { installationRoot } from '../../lib/installation.ts';
import { registerCollected } from '../../runners/metrics/collected.ts';
import { cpuSecondsOf, tapBytesOf } from '../../runners/metrics/guest-metrics.ts';

const read = (path: string): string => readFileSync(join(installationRoot, path), 'utf8');
const rulesOf = (file: string): { alert: string; record: string; expr: string }[] =>
  parse(read(`infra/monitoring/${file}`)).groups[0].rules;

describe('rules and dashboards', () => {
  const [alerts, records] = [rulesOf('alerts.yaml'), rulesOf('slo.yaml')];

  it('use only metrics that a process serves or a rule records', async () => {
    const known = new Set([...(await metricsPage()).names, ...records.map(({ record }) => record)]);
    const used = [...[...alerts, ...records].map(({ expr }) => expr), ...Object.values(dashboardFiles())]
      .join(' ').match(/novacron[_:][\w:]+/g) ?? [];
    expect(used.length).toBeGreaterThan(50);
    expect(used.filter((name) => !known.has(name.replace(/_(bucket|count)$/, '')))).toEqual([]);
  });

  it('give each alert a runbook and a promtool case', () => {
    const names = alerts.map(({ alert }) => alert);
    expect(read('docs/operations/alerts.md').match(/(?<=^## ).+/gm)).toEqual(names);
    expect(read('infra/monitoring/alerts.test.yaml').match(/(?<=alertname=")\w+/g)).toEqual(names);
  });
});

describe('collected metrics', () => {
  it('read once for each scrape, and have no stale or zero series while the source is down', async () => {
    const registry = new Registry();
    const answers = [7];
    registerCollected(registry, () => answers.pop() ?? Promise.reject(new Error('down')), [
      { name: 'plain', help: '-', samples: (value) => [[{}, value]] },
      { name: 'each_total', help: '-', labelNames: ['vm'], samples: (value) => [[{ vm: 'a"b' }, value]] },
    ]);
    const scrape = async () => (await registry.metrics()).split('\n').filter((line) => /^\w/.test(line));
    expect(await scrape()).toEqual(['plain 7', 'each_total{vm="a\\"b"} 7']);
    expect(await scrape()).toEqual([]);
  });

  it('read CPU time and tap counters from the kernel\'s tables', () => {
    expect(cpuSecondsOf('7 (a) b) S 1 7 7 0 -1 0 10 0 0 0 250 50 9 9 20 0')).toBe(3);
    expect(tapBytesOf('head\nhead\n  nv1:100 1 0 0 0 0 0 0 2000 2 0 0 0 0 0 0\n').get('nv1'))
      .toEqual({ transmit: 100, receive: 2_000 });
  });

  it('count a migration that missed its deadline as failed, and a mistaken request as refused', () => {
    const codes = ['migration/deadline', 'link/lost', 'vm/unknown', 'migration/open', 'preflight/segment'] as const;
    expect(codes.map((code) => runResultOf(failureReport(code, ''))))
      .toEqual(['failed', 'failed', 'refused', 'refused', 'refused']);
  });
});
