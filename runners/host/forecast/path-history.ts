/** The bounded history of one path from this host, and its latest forecast. */
import { z } from 'zod';
import { horizonsS, sampleMs } from '../../../contracts/forecast/forecast.ts';
import type { RateForecast } from '../../../contracts/forecast/forecast.ts';
import { dayMs, historyLimits } from '../../../contracts/forecast/history.ts';
import type { PathSummary } from '../../../contracts/forecast/history.ts';
import { anomalyOf, blockMedians } from '../../../lib/forecast/anomaly.ts';
import { Forecaster, mean, modelSamplesMin, stepsOf } from '../../../lib/forecast/forecaster.ts';
import type { ShadowModels } from './shadow-models.ts';

/** A path that was last used longer ago has no forecast. */
const ageMsMax = 7 * dayMs;
/** An anomaly lasts at least 20 s. */
const anomalySamples = 10;
/** The published accuracy looks back on about this many forecasts. */
const scoreMemory = 300;
const shortSteps = stepsOf(horizonsS[0]);

export const storedPath = z.object({
  path: z.string(), lastAtMs: z.number(),
  samples: z.array(z.number().nonnegative().nullable().catch(null)),
});

export class PathHistory {
  readonly name: string;
  /** Bytes a second, oldest first. Idle time leaves no samples. */
  readonly samples: number[];
  /** Transfers that are filling the path now. */
  readonly senders = new Set<object>();
  readonly forecaster = new Forecaster();
  lastAtMs: number;
  /** Samples since the runner started, and how many of those are on disk. */
  addedCount = 0;
  savedCount = 0;
  readonly #models: Pick<ShadowModels, 'predict'>;
  #forecasts: readonly RateForecast[] | null;
  #partial = { bytes: 0, ms: 0 };
  /** The 10 s forecast that was in use at each of the latest samples. */
  readonly #used: (RateForecast | undefined)[] = [];
  #score = { error: 0, actual: 0, covered: 0, count: 0 };

  constructor(stored: z.infer<typeof storedPath>, models: Pick<ShadowModels, 'predict'>) {
    [this.name, this.lastAtMs, this.#models] = [stored.path, stored.lastAtMs, models];
    this.samples = stored.samples.filter((rate) => rate !== null)
      .slice(-historyLimits.samplesPerPath);
    for (const rate of this.samples) this.forecaster.observe(rate);
    this.#forecasts = this.forecaster.forecast();
  }

  /** Adds what the path carried while it was busy for `ms`. Resolves with the forecast made. */
  async carried(bytes: number, ms: number): Promise<void> {
    if (!(bytes >= 0 && bytes < Infinity && ms > 0 && ms < dayMs)) return;
    const total = { bytes: this.#partial.bytes + bytes, ms: this.#partial.ms + ms };
    const [rate, restMs] = [total.bytes / total.ms, total.ms % sampleMs];
    this.#partial = { bytes: rate * restMs, ms: restMs };
    if (total.ms < sampleMs) return;
    const count = Math.min(historyLimits.samplesPerPath, Math.floor(total.ms / sampleMs));
    for (let left = count; left > 0; left -= 1) this.#add(Math.round(rate * 1e3));
    const { window } = this.forecaster;
    this.#forecasts = this.forecaster.forecast(
      window.length < modelSamplesMin ? undefined : await this.#models.predict([...window]));
  }

  #add(rate: number): void {
    if (this.samples.push(rate) > historyLimits.samplesPerPath) this.samples.shift();
    this.forecaster.observe(rate);
    this.lastAtMs = Date.now();
    this.addedCount += 1;
    const due = this.#used.push(this.#forecasts?.[0]) < shortSteps ? undefined : this.#used.shift();
    if (due === undefined) return;
    const [actual, fade] = [mean(this.samples.slice(-shortSteps)), 1 - 1 / scoreMemory];
    this.#score = {
      error: this.#score.error * fade + Math.abs(due.p50 - actual),
      actual: this.#score.actual * fade + actual,
      covered: this.#score.covered * fade + Number(due.p10 <= actual && actual <= due.p90),
      count: this.#score.count * fade + 1,
    };
  }

  /** The mean rate over the next `ms`, between the two horizons; null without enough history. */
  forecast(ms: number): RateForecast | null {
    const [short, long] = this.#forecasts ?? [];
    if (short === undefined || long === undefined) return null;
    if (Date.now() - this.lastAtMs > ageMsMax || Math.min(short.p50, long.p50) < 1) return null;
    const horizonS = Math.min(long.horizonS, Math.max(short.horizonS, ms / 1e3));
    const weight = (horizonS - short.horizonS) / (long.horizonS - short.horizonS);
    const at = (key: 'p10' | 'p50' | 'p90'): number =>
      short[key] * (1 - weight) + long[key] * weight;
    // Callers divide by it.
    const p10 = Math.max(at('p10'), at('p50') / 20);
    return { horizonS, by: (weight < 0.5 ? short : long).by, p10, p50: at('p50'), p90: at('p90') };
  }

  summary(): PathSummary {
    const { error, actual, covered, count } = this.#score;
    const isCurrent = Date.now() - this.lastAtMs <= ageMsMax;
    return {
      path: this.name, sampleCount: this.samples.length, lastAtMs: this.lastAtMs,
      forecasts: isCurrent ? this.#forecasts : null,
      accuracy: actual > 0 ? 1 - error / actual : null,
      coverage80: count > 0 ? covered / count : null,
      anomaly: isCurrent ? anomalyOf('rate', blockMedians(this.samples, anomalySamples)) : null,
    };
  }
}
