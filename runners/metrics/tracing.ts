/** Traces are off, and their library is not loaded, unless OpenTelemetry's endpoint is set. */
import type { Tracing } from './otlp-tracing.ts';

export const openTracing = async (service: string): Promise<Tracing | null> =>
  (process.env['OTEL_EXPORTER_OTLP_ENDPOINT']
    ? (await import('./otlp-tracing.ts')).otlpTracing(service) : null);
