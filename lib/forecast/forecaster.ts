/**
 * Forecasts the rate of one path. Pure: samples and the models' outputs are arguments. EWMA is the
 * baseline; a model is scored beside it, and takes over only while its pinball loss is lower.
 */
import {
  baselineName, horizonsS, sampleMs, windowLength,
} from '../../contracts/forecast/forecast.ts';
import type { Quantiles, RateForecast } from '../../contracts/forecast/forecast.ts';
import { quantile } from '../quantile.ts';

/** Samples needed for a first forecast, and before a model is asked. */
export const [samplesMin, modelSamplesMin] = [3, 10];
/** Smoothing factors. Each is weighted by its recent error on the path. */
const alphas = [1, 0.5, 0.25, 0.1, 0.04, 0.015];
/** Scores and error distributions look back on about this many forecasts. */
const memory = 400;
/** Scored forecasts that a model needs before it may take over. */
const trialLength = 20;

/** A model's raw quantiles for each horizon, by the model's name. */
export type ModelOutputs = ReadonlyMap<string, readonly Quantiles[]>;

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);
export const mean = (values: readonly number[]): number => sum(values) / values.length;
export const stepsOf = (horizonS: number): number => horizonS * 1e3 / sampleMs;

const pinball = (error: number, q: number): number => Math.max(q * error, (q - 1) * error);
export const pinballLoss = ({ p10, p50, p90 }: Quantiles, actual: number): number =>
  (pinball(actual - p10, 0.1) + pinball(actual - p50, 0.5) + pinball(actual - p90, 0.9)) / 3;

/** Half the baseline's raw interval. Noise averages out over a long horizon, and drift adds up. */
function spreadOf(recent: readonly number[], steps: number): number {
  const centre = mean(recent);
  const deviation = mean(recent.map((rate) => Math.abs(rate - centre)));
  const change = mean(recent.map((rate, at) => Math.abs(rate - (recent[at - 1] ?? rate))));
  const drift = change > 0 ? Math.min(4, deviation / change) : 1;
  // A few samples understate the deviation.
  return 1.15 * deviation * drift ** (steps / 40) + 4 * centre / (recent.length + 1) ** 2;
}

/** Corrects the width of a forecaster's intervals by the errors that it has made on this path. */
class Calibration {
  /** Errors as multiples of the raw interval's half on their side. */
  readonly #errors: number[] = [];
  readonly #priorWeight: number;

  /** Neighbouring forecasts share their errors, so a long horizon trusts them later. */
  constructor(steps: number) {
    this.#priorWeight = steps;
  }

  learn({ p10, p50, p90 }: Quantiles, actual: number): void {
    const half = actual < p50 ? p50 - p10 : p90 - p50;
    if (half > 0) this.#errors.push(Math.min(10, Math.max(-10, (actual - p50) / half)));
    if (this.#errors.length > memory) this.#errors.shift();
  }

  apply({ p10, p50, p90 }: Quantiles): Quantiles {
    const trust = this.#errors.length / (this.#errors.length + this.#priorWeight);
    const width = (seen: number): number => 1 - trust + trust * Math.max(0, seen);
    return {
      p10: Math.max(0, p50 - (p50 - p10) * width(-quantile(this.#errors, 0.09))), p50,
      p90: p50 + (p90 - p50) * width(quantile(this.#errors, 0.91)),
    };
  }
}

interface Trial {
  readonly calibration: Calibration;
  /** Discounted sum of the baseline's loss minus the model's. */
  lead: number;
  count: number;
}

interface Pending {
  /** The EWMAs at that time, and their blend. */
  readonly levels: readonly number[];
  readonly raw: Quantiles;
  issued?: {
    readonly baseline: Quantiles;
    readonly models: readonly { name: string; raw: Quantiles; calibrated: Quantiles }[];
  };
}

/** The forecasts for one horizon, each kept until its outcome is known. */
class Horizon {
  readonly #horizonS: number;
  readonly #steps: number;
  readonly #pending: Pending[] = [];
  readonly #calibration: Calibration;
  readonly #trials = new Map<string, Trial>();
  #errors = alphas.map(() => 0);
  #scoredCount = 0;

  constructor(horizonS: number) {
    this.#horizonS = horizonS;
    this.#steps = stepsOf(horizonS);
    this.#calibration = new Calibration(this.#steps);
  }

  observe(window: readonly number[], levels: readonly number[]): void {
    if (this.#pending.length === this.#steps) {
      this.#score(this.#pending.shift()!, mean(window.slice(-this.#steps)));
    }
    const least = Math.min(...this.#errors);
    const sharpness = Math.min(30, this.#scoredCount / this.#steps * 5);
    const weights = this.#errors.map((error) => (error > 0 ? (least / error) ** sharpness : 1));
    const p50 = sum(levels.map((level, at) => level * weights[at]!)) / sum(weights);
    const spread = spreadOf(window.slice(-30), this.#steps);
    this.#pending.push({ levels, raw: { p10: p50 - spread, p50, p90: p50 + spread } });
  }

  #score({ levels, raw, issued }: Pending, actual: number): void {
    const fade = 1 - 1 / memory;
    this.#errors = this.#errors.map((error, at) => error * fade + Math.abs(levels[at]! - actual));
    this.#scoredCount += 1;
    this.#calibration.learn(raw, actual);
    if (issued === undefined) return;
    for (const model of issued.models) {
      const trial = this.#trialOf(model.name);
      trial.calibration.learn(model.raw, actual);
      trial.lead = trial.lead * fade
        + pinballLoss(issued.baseline, actual) - pinballLoss(model.calibrated, actual);
      trial.count += 1;
    }
  }

  #trialOf(name: string): Trial {
    const trial = this.#trials.get(name)
      ?? { calibration: new Calibration(this.#steps), lead: 0, count: 0 };
    this.#trials.set(name, trial);
    return trial;
  }

  forecast(outputs: readonly (readonly [string, Quantiles])[]): RateForecast {
    const newest = this.#pending.at(-1)!;
    const baseline = this.#calibration.apply(newest.raw);
    const models = outputs.map(([name, raw]) =>
      ({ name, raw, calibrated: this.#trialOf(name).calibration.apply(raw) }));
    newest.issued = { baseline, models };
    const leadOf = ({ name }: { name: string }): number => {
      const { lead, count } = this.#trialOf(name);
      return count >= trialLength ? lead : 0;
    };
    const [best] = models.filter((model) => leadOf(model) > 0)
      .sort((a, b) => leadOf(b) - leadOf(a));
    return {
      horizonS: this.#horizonS, by: best?.name ?? baselineName, ...best?.calibrated ?? baseline };
  }

  forget(name: string): void {
    this.#trials.delete(name);
    for (const pending of this.#pending) delete pending.issued;
  }
}

export class Forecaster {
  readonly #window: number[] = [];
  readonly #horizons = horizonsS.map((horizonS) => new Horizon(horizonS));
  #levels = alphas.map(() => 0);
  #count = 0;

  /** The latest samples, oldest first. */
  get window(): readonly number[] {
    return this.#window;
  }

  /** Adds the next sample. Zero is a stalled path; NaN and negative rates are ignored. */
  observe(rate: number): void {
    if (!Number.isFinite(rate) || rate < 0) return;
    this.#window.push(rate);
    if (this.#window.length > windowLength) this.#window.shift();
    this.#count += 1;
    // Until an EWMA has enough samples it is their mean, so that the first has no extra weight.
    this.#levels = this.#levels.map(
      (level, at) => level + (rate - level) * Math.max(alphas[at]!, 1 / this.#count));
    for (const horizon of this.#horizons) horizon.observe(this.#window, this.#levels);
  }

  /** One forecast for each horizon; null with too few samples. The models' are scored later. */
  forecast(models: ModelOutputs = new Map()): RateForecast[] | null {
    return this.#count < samplesMin ? null : this.#horizons.map((horizon, at) =>
      horizon.forecast([...models].map(([name, outputs]) => [name, outputs[at]!])));
  }

  /** Drops the scores of a model that has been replaced. */
  forget(name: string): void {
    for (const horizon of this.#horizons) horizon.forget(name);
  }
}
