/** The replies are those of Prometheus 2.42. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it } from 'vitest';
import { highestSample } from './prometheus.ts';

async function answerTo(body: unknown): Promise<number[]> {
  const server = createServer((_, response) => response.end(JSON.stringify(body))).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return highestSample(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`, 'up')
    .finally(() => server.close());
}
const success = (resultType: string, result: unknown) => ({ status: 'success', data: { resultType, result } });
const vector = (...values: string[]) => success('vector', values.map((value) => ({ metric: {}, value: [1.5, value] })));

it.each([
  [vector('0.5', '2', 'NaN'), [2]], [vector(), []], [vector('NaN'), []], [vector('1', '+Inf'), [Number.MAX_VALUE]],
  [success('scalar', [1.5, '3']), [3]],
])('reads %j', async (body, samples) => {
  expect(await answerTo(body)).toEqual(samples);
});

it('refuses a query that is wrong or returns a range', async () => {
  await expect(answerTo({ status: 'error', errorType: 'bad_data', error: 'parse error' })).rejects.toThrow('parse error');
  await expect(answerTo(success('matrix', [{ metric: {}, values: [[1.5, '1']] }]))).rejects.toThrow('instant vector');
});
