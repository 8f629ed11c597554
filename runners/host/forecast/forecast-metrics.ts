/** Prometheus metrics of a host's forecasts. */
import { Gauge, type Registry } from 'prom-client';
import { baselineName } from '../../../contracts/forecast/forecast.ts';
import type { PathSummary } from '../../../contracts/forecast/history.ts';
import type { HostForecasts } from './host-forecasts.ts';

export function registerForecastMetrics(
  registry: Registry, forecasts: Pick<HostForecasts, 'paths' | 'anomalies'>,
): void {
  const registers = [registry];
  const gauge = (name: string, help: string, valueOf: (one: PathSummary) => number | null): Gauge =>
    new Gauge({
      name, help, registers, labelNames: ['path'],
      collect() {
        this.reset();
        for (const one of forecasts.paths()) {
          const value = valueOf(one);
          if (value !== null) this.set({ path: one.path }, value);
        }
      },
    });
  gauge('novacron_forecast_accuracy_ratio', '1 - WAPE of a path\'s recent 10 s forecasts',
    ({ accuracy }) => accuracy);
  gauge('novacron_forecast_coverage_ratio', 'Share of their outcomes from p10 to p90; 0.8 is ideal',
    ({ coverage80 }) => coverage80);
  gauge('novacron_forecast_model_active', '1 while a model has taken a path over from EWMA',
    (one) => Number(one.forecasts?.some(({ by }) => by !== baselineName) === true));
  new Gauge({
    name: 'novacron_forecast_bytes_per_second', help: 'Forecast of a path\'s mean rate',
    registers, labelNames: ['path', 'horizon', 'percentile'],
    collect() {
      this.reset();
      for (const { path, forecasts: own } of forecasts.paths()) {
        for (const forecast of own ?? []) {
          for (const percentile of ['p10', 'p50', 'p90'] as const) {
            this.set({ path, horizon: `${forecast.horizonS}s`, percentile }, forecast[percentile]);
          }
        }
      }
    },
  });
  new Gauge({
    name: 'novacron_anomaly', registers, labelNames: ['measure', 'path'],
    help: '1 while a path\'s rate, or the host\'s load or memory, departs from its past',
    async collect() {
      const anomalies = await forecasts.anomalies();
      this.reset();
      for (const { measure, path } of anomalies) this.set({ measure, path: path ?? '' }, 1);
    },
  });
}
