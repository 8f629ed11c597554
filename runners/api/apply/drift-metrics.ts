/** The periodic comparison, and its metrics. Every API server has the same, so take their `max`. */
import type { Registry } from 'prom-client';
import { readCluster } from '../../../client/apply/cluster.ts';
import { registerCollected, type Sample } from '../../metrics/collected.ts';
import { contextOf } from '../perform.ts';
import type { Services } from '../services.ts';
import { findDrift } from './drift.ts';

const seriesCountMax = 1_000;

export async function compareIfDue(services: Services): Promise<void> {
  const { drift, config, state, now } = services;
  if (config.metrics === undefined || now() < drift.dueAtMs) return;
  drift.dueAtMs = now() + config.driftEveryMs;
  const context = contextOf(services, { name: 'drift', grants: [] });
  const cluster = await readCluster(context, () => state.templates.latest());
  drift.latest = await findDrift(cluster, drift.authors, () => null);
  drift.comparedAtMs = now();
}

export function registerDriftMetrics(registry: Registry, services: Services): void {
  registerCollected(registry, () => services.drift.latest, [
    { name: 'novacron_drift', labelNames: ['kind', 'object', 'field', 'actor'],
      help: '1 for each field that differs from the last apply, up to 1,000',
      samples: ({ changes }) => changes.flatMap(({ kind, name: object, differences }) =>
        differences.map(({ field, drift }): Sample =>
          [{ kind, object, field, actor: drift?.actor ?? 'unknown' }, 1]),
      ).slice(0, seriesCountMax) },
    { name: 'novacron_drift_objects', help: 'Objects that differ from the last apply',
      samples: ({ changes }) => [[{}, changes.length]] },
  ]);
  registerCollected(registry, () => services, [
    { name: 'novacron_drift_age_seconds', help: 'Time since this server looked for drift',
      samples: ({ drift, now }) => [[{}, (now() - drift.comparedAtMs) / 1_000]] },
  ]);
}
