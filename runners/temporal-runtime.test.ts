import { Runtime } from '@temporalio/worker';
import { pino } from 'pino';
import { expect, test } from 'vitest';
import { installTemporalRuntime } from './temporal-runtime.ts';

test("reads the metrics of Temporal's runtime, and nothing once that has stopped", async () => {
  const read = await installTemporalRuntime(pino({ level: 'silent' }));
  Runtime.instance().metricMeter.createCounter('scrapes').add(3);
  expect(await read()).toMatch(/^scrapes\b.* 3$/m);
  await Runtime.instance().shutdown();
  await expect.poll(read, { timeout: 10_000 }).toBe('');
});
