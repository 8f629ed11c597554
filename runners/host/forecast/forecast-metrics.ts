/** Prometheus metrics of a host's forecasts. */
import type { Registry } from 'prom-client';
import { baselineName } from '../../../contracts/forecast/forecast.ts';
import type { PathSummary } from '../../../contracts/forecast/history.ts';
import { registerCollected, type Sample } from '../../metrics/collected.ts';
import type { HostForecasts } from './host-forecasts.ts';

const perPath = (valueOf: (one: PathSummary) => number | null) => ({
  labelNames: ['path'],
  samples: ({ paths }: { paths: PathSummary[] }) => paths.flatMap((one): Sample[] => {
    const value = valueOf(one);
    return value === null ? [] : [[{ path: one.path }, value]];
  }),
});

export function registerForecastMetrics(
  registry: Registry, forecasts: Pick<HostForecasts, 'paths' | 'anomalies'>,
): void {
  const read = async () => {
    const paths = forecasts.paths();
    return { paths, anomalies: await forecasts.anomalies(paths).catch(() => []) };
  };
  registerCollected(registry, read, [
    { name: 'novacron_forecast_accuracy_ratio', ...perPath(({ accuracy }) => accuracy),
      help: '1 - WAPE of a path\'s recent 10 s forecasts' },
    { name: 'novacron_forecast_coverage_ratio', ...perPath(({ coverage80 }) => coverage80),
      help: 'Share of their outcomes from p10 to p90; 0.8 is ideal' },
    { name: 'novacron_forecast_model_active',
      help: '1 while a model has taken a path over from EWMA',
      ...perPath((one) => Number(one.forecasts?.some(({ by }) => by !== baselineName) === true)) },
    { name: 'novacron_forecast_bytes_per_second', help: 'Forecast of a path\'s mean rate',
      labelNames: ['path', 'horizon', 'percentile'],
      samples: ({ paths }) => paths.flatMap(({ path, forecasts: own }) => (own ?? []).flatMap(
        (forecast) => (['p10', 'p50', 'p90'] as const).map((percentile): Sample =>
          [{ path, horizon: `${forecast.horizonS}s`, percentile }, forecast[percentile]]))) },
    { name: 'novacron_anomaly', labelNames: ['measure', 'path'],
      help: '1 while a path\'s rate, or the host\'s load or memory, departs from its past',
      samples: ({ anomalies }) =>
        anomalies.map(({ measure, path }) => [{ measure, path: path ?? '' }, 1]) },
  ]);
}
