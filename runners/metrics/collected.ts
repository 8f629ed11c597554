/** Metrics whose series are read at each scrape, so that a series ends with its VM or host. */
import { Counter, Gauge, type Registry } from 'prom-client';

export type Sample = readonly [labels: Readonly<Record<string, string>>, value: number];

export interface CollectedMetric<State> {
  /** A name that ends in `_total` is a counter. */
  readonly name: string;
  readonly help: string;
  readonly labelNames?: readonly string[];
  readonly samples: (state: State) => readonly Sample[];
}

/** Calls `read` once for each scrape. While it returns null or fails, the metrics are absent. */
export function registerCollected<State>(
  registry: Registry, read: () => Promise<State | null> | State | null,
  metrics: readonly CollectedMetric<State>[],
): void {
  let reading: Promise<State | null> | null = null;
  const shared = (): Promise<State | null> => reading ??= Promise.resolve().then(read)
    .catch(() => null).finally(() => { reading = null; });
  for (const { name, help, labelNames = [], samples } of metrics) {
    const options = {
      name, help, labelNames, registers: [registry],
      collect: async (): Promise<void> => {
        const state = await shared();
        metric.reset();
        // A reset leaves a zero in a metric without labels.
        if (labelNames.length === 0) metric.remove();
        for (const [labels, value] of state === null ? [] : samples(state)) {
          metric.inc(labels, value);
        }
      },
    };
    const metric = name.endsWith('_total') ? new Counter(options) : new Gauge(options);
  }
}
