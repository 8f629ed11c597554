/** Forecasts of a path's rate, the models that make them, and the records of their use. */
import { z } from 'zod';
import { formatMillis } from '../units.ts';

/** A path has one sample for each two seconds in which it was busy. */
export const sampleMs = 2_000;
/** A forecast is of the mean rate over the next so many seconds. */
export const horizonsS = [10, 60] as const;
/** Samples that a model sees. */
export const windowLength = 60;
/** Name of the forecaster that needs no model, and of the model that comes with NovaCron. */
export const [baselineName, shippedModelName] = ['ewma', 'internet'];

/** The value is expected below `p10` one time in ten, and above `p90` one time in ten. */
export interface Quantiles {
  readonly p10: number;
  readonly p50: number;
  readonly p90: number;
}

/** In the unit of the samples: bytes a second in the product. */
export interface RateForecast extends Quantiles {
  readonly horizonS: number;
  /** `ewma`, or the model that has taken over. */
  readonly by: string;
}

/** A duration's p10 and p90, ms. */
export interface TimeRange {
  readonly lowMs: number;
  readonly highMs: number;
}

export const formatRange = ({ lowMs, highMs }: TimeRange): string =>
  `${formatMillis(lowMs)} to ${formatMillis(highMs)}`;

export type DeadlineFit = 'fits' | 'at-risk' | 'misses';
export const deadlineFit = ({ lowMs, highMs }: TimeRange, leftMs: number): DeadlineFit =>
  (highMs <= leftMs ? 'fits' : lowMs <= leftMs ? 'at-risk' : 'misses');

/** A forecast that a decision used, beside what happened. */
export const forecastRecord = z.object({
  atMs: z.number(),
  decision: z.enum(['eta', 'deadline', 'window', 'switchover', 'rpo']),
  vm: z.string(),
  /** A target host, or `repository/NAME`. */
  path: z.string(),
  by: z.string(),
  lowMs: z.number(),
  highMs: z.number(),
  /** The deadline, rest of the window, downtime budget or RPO. */
  limitMs: z.number().nullable(),
  action: z.string(),
  /** Null if the migration did not complete, or has not yet. */
  actualMs: z.number().nullable(),
});
export type ForecastRecord = z.infer<typeof forecastRecord>;

export const modelName = z.string().regex(/^[a-z][a-z0-9-]{0,39}$/,
  "1 to 40 of a-z, 0-9 and '-', starting with a letter");

/** Scores at one horizon. Accuracy is 1 − WAPE; null where nothing could be scored. */
const horizonScore = z.object({
  horizonS: z.number(),
  forecastCount: z.number(),
  accuracy: z.number().nullable(),
  modelAccuracy: z.number().nullable(),
  bestBaseline: z.string().nullable(),
  bestBaselineAccuracy: z.number().nullable(),
  /** Share of outcomes from p10 to p90. */
  coverage80: z.number().nullable(),
  /** Mean pinball loss of the three quantiles, as a share of the mean rate. */
  pinballLoss: z.number().nullable(),
  /** Share of forecasts for which the model had taken over. */
  modelShare: z.number().nullable(),
});
export type HorizonScore = z.infer<typeof horizonScore>;

/** The JSON file beside a model. */
export const modelCard = z.object({
  name: modelName,
  architecture: z.string(),
  trainedAt: z.iso.datetime(),
  seed: z.int(),
  steps: z.int(),
  data: z.object({ source: z.string(), traceCount: z.int(), sampleCount: z.int() }),
  /** Scores on the last fifth of each trace, which training did not see. */
  heldOut: z.array(horizonScore),
  sha256: z.string(),
});
export type ModelCard = z.infer<typeof modelCard>;
