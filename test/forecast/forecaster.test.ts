/** Traces, forecasts and their scores, without a host. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { capacityRow } from '../../client/forecast/reports.ts';
import { dayMs, hourMs } from '../../contracts/forecast/history.ts';
import { csvLine } from '../../lib/csv.ts';
import { anomalyOf } from '../../lib/forecast/anomaly.ts';
import { exhaustionOf } from '../../lib/forecast/capacity.ts';
import { evaluate } from '../../lib/forecast/evaluation.ts';
import { Forecaster, mean } from '../../lib/forecast/forecaster.ts';
import { openRateModel, shippedRateModel } from '../../lib/forecast/rate-model.ts';
import { parseTrace, readTraces } from '../../lib/forecast/trace.ts';
import { trainModel } from '../../lib/forecast/training.ts';
import { shippedModelPath } from '../../lib/onnx/model.ts';
import { windowTimes } from '../../workflows/policy/migration-window.ts';
import { noisy, seeded } from './fixtures.ts';

describe('a trace', () => {
  it.each([
    '0 1\n1 3\n2 5.5\n3 4.5\n', 'seconds,Mbit/s\r\n0,1\r\n1,3\r\n2,5.5\r\n3,4.5', '# note\n0;1\n1;3\n\n2;5,5\n3;4,5;\n',
    '"0","1"\n"1","3"\n"2","5.5"\n"3","4.5"', '1700000000\t1\n1700000001\t3\n1700000002\t55e-1\n1700000003\t4,5',
  ])('is averaged over 2 s: %j', (text) => expect(parseTrace(text)).toEqual([2, 5]));

  it('holds a sample until the next, but not across a gap or a missing value', () => {
    expect(parseTrace('0 1\n5 3\n')).toEqual([1, 1, 2, 3, 3]);
    expect(parseTrace('0 1\n2 0\n4 NaN\n6 -1\n8 4\n900 5\n902 6')).toEqual([1, 0, NaN, 4, NaN, 5, 6]);
  });

  it.each([['0 1\n2 1\n1 1', 'line 3 goes backwards'], ['0 1\n1 fast', 'line 2 is not'], ['0 1 2\n1 1 2', 'two columns'], ['x 1\n1 1\n2 1', 'line 1 is not']])(
    'is refused with the reason: %j', (text, reason) => expect(() => parseTrace(text)).toThrow(reason));
});

describe('the forecaster', () => {
  it('ignores NaN and negative samples, and gives ordered finite quantiles for zeros', () => {
    const forecaster = new Forecaster();
    for (const rate of [NaN, -1, Infinity, 0, 0]) forecaster.observe(rate);
    expect(forecaster.forecast()).toBeNull();
    for (const rate of [...Array<number>(80).fill(0), 1e10, 0, 5]) {
      forecaster.observe(rate);
      for (const { p10, p50, p90 } of forecaster.forecast()!) {
        expect(p10 >= 0 && p10 <= p50 && p50 <= p90 && p90 < Infinity).toBe(true);
      }
    }
  });

  it('lets a model take over only while it is better', () => {
    const [forecaster, rates] = [new Forecaster(), noisy(400, 100, 0.8)];
    const users = rates.slice(0, 360).map((rate, at) => {
      forecaster.observe(rate);
      const outputs = [5, 30].map((steps) => mean(rates.slice(at + 1, at + 1 + steps)) * (at < 100 ? 1 : 3))
        .map((p50) => ({ p10: p50 - 1, p50, p90: p50 + 1 }));
      return forecaster.forecast(new Map([['oracle', outputs]]))?.map(({ by }) => by).join();
    });
    expect([users[15], users[99], users[359]]).toEqual(['ewma,ewma', 'oracle,oracle', 'ewma,ewma']);
  });

  it('meets its aims with the shipped model, on traces that the model has not seen', async () => {
    const card = JSON.parse(readFileSync(shippedModelPath('internet.json'), 'utf8'));
    expect(createHash('sha256').update(readFileSync(shippedRateModel)).digest('hex')).toBe(card.sha256);
    const { traces } = readTraces(shippedModelPath('../traces/unseen'));
    const { horizons } = await evaluate({ traces, model: await openRateModel(shippedRateModel), forecastsMax: 900 });
    expect(process.env['ORT_DISABLE_TELEMETRY']).toBe('1');
    for (const { accuracy, modelAccuracy, bestBaselineAccuracy, coverage80 } of horizons) {
      expect(accuracy).toBeGreaterThan(bestBaselineAccuracy! - 0.01);
      expect(modelAccuracy).toBeGreaterThan(bestBaselineAccuracy! - 0.03);
      expect(Math.abs(coverage80! - 0.8)).toBeLessThan(0.08);
    }
    expect(horizons[1]!.accuracy).toBeGreaterThan(0.7);
  }, 60_000);

  it('scores no outcome across a gap or beyond the end', async () => {
    const traces = [[...noisy(20, 10, 0.1), NaN, ...noisy(5, 10, 0.1)]];
    expect((await evaluate({ traces, model: null, forecastsMax: 99 })).horizons).toMatchObject([
      { forecastCount: 6, modelAccuracy: null }, { forecastCount: 0, accuracy: null }]);
  });

  it('says what training lacks', async () => {
    const training = { name: 'own', source: 'x', size: 'datacenter', seed: 1, steps: 1 } as const;
    await expect(trainModel({ ...training, traces: [noisy(99, 9, 0)] })).rejects.toThrow('too little history');
    await expect(trainModel({ ...training, traces: [noisy(999, 9, 0)], python: '/no/python' }))
      .rejects.toThrow('install PyTorch');
  });
});

describe('capacity', () => {
  const hourly = (days: number, used: (day: number) => number) =>
    Array.from({ length: days * 24 }, (_, hour): [number, number] => [hour * hourMs, used(hour / 24)]);

  it('follows the daily peak', () => {
    const trend = exhaustionOf(hourly(14, (day) => 100 + day + (day % 1 < 0.5 ? 20 : 0)), 50)!;
    expect(trend.growthPerDay).toBeCloseTo(1);
    expect(trend.likelyMs! / dayMs).toBeCloseTo(30.5, 0);
  });

  it('has an interval that holds about four times in five', () => {
    const random = seeded(11);
    const held = Array.from({ length: 200 }, () => {
      let used = 0;
      const days = Array.from({ length: 200 }, () => (used += 4 * random() - 1));
      const { earliestMs, latestMs } = exhaustionOf(hourly(30, (day) => 99 + days[Math.floor(day)]!), 40)!;
      const fullMs = (days.findIndex((one) => one >= days[29]! + 40) - 29) * dayMs;
      return Number(earliestMs! <= fullMs && fullMs <= (latestMs ?? Infinity));
    });
    expect(Math.abs(mean(held) - 0.8)).toBeLessThan(0.1);
  });

  it('gives no date for a flat or short history, and bridges a host\'s missing hours', () => {
    const host = { capacityBytes: 100, usedBytes: 10, hourly: hourly(1, () => 10) };
    expect(capacityRow([host, { ...host, hourly: host.hourly.slice(0, 9) }], 0))
      .toMatchObject({ usedBytes: 20, growthBytesPerDay: 0, fullAt: null, fullEarliestAt: null });
    expect(exhaustionOf([...host.hourly.slice(0, 5), [dayMs, NaN]], 1)).toBeNull();
  });
});

it('flags a value far outside its own past, and no other', () => {
  const past = noisy(50, 100, 0.1);
  expect(anomalyOf('rate', [...past, 40])).toMatchObject({ value: 40 });
  expect([[...past, 85], [...noisy(50, 100, 0.8), 40], [100, 100, 1]].map((values) => anomalyOf('rate', values)))
    .toEqual([null, null, null]);
});

it('keeps text in a CSV as text', () => {
  expect(csvLine(['=1+1', '@a', '-2', '007', '1e5', 'mar-1', 'true', 'a,"b"', 'web-1', -2, null]))
    .toBe(`'=1+1,'@a,'-2,'007,'1e5,'mar-1,'true,"a,""b""",web-1,-2,`);
});

it('measures a window that spans midnight', () => {
  expect(windowTimes({ fromMinute: 22 * 60, untilMinute: 6 * 60 }, dayMs + 5 * hourMs))
    .toEqual({ leftMs: hourMs, lengthMs: 8 * hourMs, nextAtMs: dayMs + 22 * hourMs });
});
