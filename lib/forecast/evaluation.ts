/** Scores the product's forecaster, a model and the usual baselines on the same forecasts. */
import { baselineName, horizonsS } from '../../contracts/forecast/forecast.ts';
import type { HorizonScore, RateForecast } from '../../contracts/forecast/forecast.ts';
import { quantile } from '../quantile.ts';
import { Forecaster, mean, modelSamplesMin, pinballLoss, stepsOf } from './forecaster.ts';
import type { RateModel } from './rate-model.ts';
import type { Trace } from './trace.ts';

const ewma = (alpha: number) => (window: readonly number[]): number =>
  window.reduce((level, rate) => level + alpha * (rate - level));

const baselines: Readonly<Record<string, (window: readonly number[]) => number>> = {
  'last': (window) => window.at(-1)!,
  'ewma-0.3': ewma(0.3),
  'ewma-0.1': ewma(0.1),
  'harmonic-5': (window) => 1 / mean(window.slice(-5).map((rate) => 1 / rate)),
  'mean-30': (window) => mean(window.slice(-30)),
};

const rounded = (value: number): number | null =>
  (Number.isFinite(value) ? Math.round(value * 1e4) / 1e4 : null);

class Tally {
  readonly #errors = new Map<string, number>();
  readonly #sums = { count: 0, actual: 0, covered: 0, pinball: 0, byModel: 0 };

  add(actual: number, used: RateForecast, others: Readonly<Record<string, number>>): void {
    for (const [name, value] of Object.entries({ ...others, used: used.p50 })) {
      this.#errors.set(name, (this.#errors.get(name) ?? 0) + Math.abs(value - actual));
    }
    const slack = actual * 1e-9;
    this.#sums.count += 1;
    this.#sums.actual += actual;
    this.#sums.covered += Number(used.p10 - slack <= actual && actual <= used.p90 + slack);
    this.#sums.pinball += pinballLoss(used, actual);
    this.#sums.byModel += Number(used.by !== baselineName);
  }

  score(horizonS: number): HorizonScore {
    const { count, actual, covered, pinball, byModel } = this.#sums;
    const errorOf = (name: string): number => this.#errors.get(name) ?? NaN;
    const accuracy = (name: string): number | null => rounded(1 - errorOf(name) / actual);
    const best = Object.keys(baselines).reduce((a, b) => (errorOf(b) < errorOf(a) ? b : a));
    return {
      horizonS, forecastCount: count, accuracy: accuracy('used'), modelAccuracy: accuracy('model'),
      bestBaseline: count === 0 ? null : best, bestBaselineAccuracy: accuracy(best),
      coverage80: rounded(covered / count), pinballLoss: rounded(pinball / actual),
      modelShare: rounded(byModel / count),
    };
  }
}

export interface Evaluation {
  readonly horizons: readonly HorizonScore[];
  /** Time for one forecast, the model's inference included. */
  readonly inferenceMsP99: number | null;
  /** A forecast was made at every `stride`-th sample. */
  readonly stride: number;
}

/**
 * Replays each trace as a new path. Outcomes that span a gap are not scored. Every sample is
 * observed, but only about `forecastsMax` forecasts are made, evenly spaced.
 */
export async function evaluate({ traces, model, forecastsMax, onTrace }: {
  readonly traces: readonly Trace[]; readonly model: RateModel | null;
  readonly forecastsMax: number; readonly onTrace?: (doneCount: number) => void;
}): Promise<Evaluation> {
  const sampleCount = traces.reduce((sum, { length }) => sum + length, 0);
  const stride = Math.max(1, Math.ceil(sampleCount / forecastsMax));
  const tallies = horizonsS.map(() => new Tally());
  const times: number[] = [];
  let seen = 0;
  for (const [index, trace] of traces.entries()) {
    const forecaster = new Forecaster();
    for (const [at, rate] of trace.entries()) {
      forecaster.observe(rate);
      const { window } = forecaster;
      if (Number.isNaN(rate) || window.length < modelSamplesMin || seen++ % stride !== 0) continue;
      const beganMs = performance.now();
      const outputs = await model?.predict(window);
      const forecasts = forecaster.forecast(new Map(outputs && [['model', outputs]])) ?? [];
      times.push(performance.now() - beganMs);
      const others = Object.fromEntries(
        Object.entries(baselines).map(([name, baseline]) => [name, baseline(window)]));
      for (const [horizon, used] of forecasts.entries()) {
        const steps = stepsOf(used.horizonS);
        const actual = at + steps < trace.length ? mean(trace.slice(at + 1, at + 1 + steps)) : NaN;
        if (Number.isNaN(actual)) continue;
        tallies[horizon]!.add(actual, used, { ...others, model: outputs?.[horizon]?.p50 ?? NaN });
      }
    }
    onTrace?.(index + 1);
  }
  return {
    horizons: tallies.map((tally, at) => tally.score(horizonsS[at]!)), stride,
    inferenceMsP99: times.length === 0 ? null : rounded(quantile(times, 0.99)),
  };
}
