/** Instant queries against Prometheus's HTTP API, for rollout gates. */
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import { AnswerTooLarge, readJsonAnswer } from '../../../lib/bounded-read.ts';

const timeoutMs = 10_000;
const answerBytesMax = 16 << 20;
const sample = z.tuple([z.number(), z.string()]);
const reply = z.union([
  z.object({ status: z.literal('error'), error: z.string() }),
  z.object({ data: z.object({ result: z.array(z.object({ value: sample })) }) }),
  z.object({ data: z.object({ resultType: z.literal('scalar'), result: sample }) }),
]);

/**
 * Returns the query's highest sample, or nothing. NaN, as from 0 / 0, is no data. Failures:
 * rollout/refused, and rollout/pending while the server is unreachable.
 */
export async function highestSample(url: string | null, query: string): Promise<number[]> {
  if (url === null) throw new CodedError('rollout/refused', 'control.json has no prometheusUrl');
  const answer: unknown = await fetch(`${url.replace(/\/+$/, '')}/api/v1/query`, {
    method: 'POST', body: new URLSearchParams({ query }), redirect: 'error',
    signal: AbortSignal.timeout(timeoutMs),
  }).then(({ body }) => readJsonAnswer(body!, answerBytesMax)).catch((error: unknown) => {
    if (error instanceof AnswerTooLarge) {
      throw new CodedError('rollout/refused',
        `${error.message}; aggregate the query, e.g. with max()`);
    }
    throw new CodedError('rollout/pending', `no Prometheus answers at ${url}`);
  });
  const { data: parsed } = reply.safeParse(answer);
  if (parsed === undefined || 'error' in parsed) {
    throw new CodedError('rollout/refused',
      parsed?.error.slice(0, 500) ?? 'the query must return an instant vector or a scalar');
  }
  const { data } = parsed;
  const samples = 'resultType' in data ? [data.result] : data.result.map(({ value }) => value);
  // JSON has no infinity.
  return samples.map(([, text]) => Number(text.replace('Inf', String(Number.MAX_VALUE))))
    .filter((value) => !Number.isNaN(value)).toSorted((a, b) => b - a).slice(0, 1);
}
