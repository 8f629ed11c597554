/** A host's histories, models and decisions, on real files and ONNX Runtime. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import type { ForecastRecord } from '../../contracts/forecast/forecast.ts';
import { historyLimits, hourMs } from '../../contracts/forecast/history.ts';
import { hostName, vmName } from '../../contracts/identity.ts';
import { defaultPolicy, type SessionProgress } from '../../contracts/migration.ts';
import { bytes, bytesPerSecond, gib } from '../../contracts/units.ts';
import { HostForecasts, type ForecastOptions } from '../../runners/host/forecast/host-forecasts.ts';
import { isPathBusy } from '../../runners/host/forecast/migration-forecast.ts';
import { lastSampleModel, noisy, storeFile, storePath, storeUsage } from './fixtures.ts';

vi.mock('node:timers/promises', () => ({
  setTimeout: (ms: number) => new Promise((resolve) => setTimeout(resolve, ms)) }));

const [vm, target] = [vmName('db'), hostName('h2')];
const spec = { memoryBytes: gib, vcpuCount: 2, disks: [] };
const hypervisor = {
  living: async () => [vm], spec: async () => spec, inspect: async () => spec,
} as unknown as ForecastOptions['hypervisor'];
let stateDir = '';
let opened: HostForecasts[] = [];
const warn = vi.fn();

async function open(isOn = true): Promise<HostForecasts> {
  const forecasts = new HostForecasts({ stateDir, hypervisor, isOn: () => isOn, log: { warn } });
  opened.push(forecasts);
  await forecasts.start();
  return forecasts;
}
const records = async (forecasts: HostForecasts) =>
  await forecasts.activities().readHistory({ kind: 'records' }) as ForecastRecord[];
const models = (forecasts: HostForecasts) => forecasts.activities().readHistory({ kind: 'models' });

beforeEach(() => {
  stateDir = mkdtempSync(join(tmpdir(), 'novacron-forecasts-'));
  warn.mockClear();
});
afterEach(async () => {
  vi.useRealTimers();
  for (const one of opened) await one.close();
  opened = [];
  rmSync(stateDir, { recursive: true });
});

it('saves a path at the next turn after a write has failed', async () => {
  const first = await open(false);
  await first.path('h2').carried(2e6, 20_000);
  const paths = join(stateDir, 'history/paths');
  rmSync(paths, { recursive: true });
  writeFileSync(paths, '');
  await first.close();
  expect(warn).toHaveBeenCalledOnce();
  rmSync(paths);
  mkdirSync(paths);
  await first.close();
  expect((await open(false)).paths()).toMatchObject([{ path: 'h2', sampleCount: 10 }]);
});

it('keeps a bounded history across a restart, and leaves out what is damaged', async () => {
  storePath(stateDir, 'h2', [null, 'NaN', -5, ...noisy(historyLimits.samplesPerPath, 1e6, 0.1)]);
  storeFile(stateDir, 'paths', 'h3.json', '{"path":');
  const first = await open(false);
  expect(warn).toHaveBeenCalledOnce();
  await first.path('h2').carried(NaN, 2_000);
  await first.path('h2').carried(2e6, 20_000);
  await first.close();
  const second = await open();
  expect(second.paths()).toMatchObject([{ path: 'h2', sampleCount: historyLimits.samplesPerPath }]);
  expect(await second.anomalies()).toMatchObject([{ path: 'h2', measure: 'rate', value: 1e5 }]);
});

it('falls back to EWMA with a corrupt model, and says so', async () => {
  storeFile(stateDir, '.', 'model.json', JSON.stringify({ name: 'own', base64: 'AAAA' }));
  const forecasts = await open();
  await forecasts.path('h2').carried(4e7, 40_000);
  expect(forecasts.path('h2').forecast(0)).toMatchObject({ by: 'ewma', p50: expect.closeTo(1e6) });
  expect(await models(forecasts)).toEqual([
    { name: 'internet', problem: null }, { name: 'own', problem: expect.stringContaining('model/invalid') }]);
  expect(warn.mock.calls).toMatchObject([[{ model: 'own' }, expect.stringContaining('EWMA')]]);
});

it('keeps a promoted model across a restart and a refused promotion', async () => {
  const { installModel } = (await open()).activities();
  await installModel({ model: { name: 'own', base64: lastSampleModel } });
  await expect(installModel({ model: { name: 'bad', base64: 'AAAA' } })).rejects.toMatchObject({ code: 'model/invalid' });
  const next = await open();
  expect(await models(next)).toMatchObject([{ name: 'internet' }, { name: 'own', problem: null }]);
  await next.activities().installModel({ model: null });
  expect(await models(await open())).toHaveLength(1);
});

it('counts usage by the time that passed, and flags a host that departs from its past', async () => {
  vi.useFakeTimers({ toFake: ['Date'], now: Date.UTC(2026, 0, 9, 23, 45) });
  storeUsage(stateDir, [8 * gib, 8 * gib]);
  const forecasts = await open();
  let usage;
  for (let count = 0; count < 6; count += 1) {
    vi.setSystemTime(Date.now() + hourMs / 12);
    usage = await forecasts.activities().readHistory({ kind: 'vms', days: 2 });
  }
  expect(usage).toMatchObject([{ vm, hours: expect.closeTo(0.5), vcpuHours: expect.closeTo(1) }]);
  expect(await forecasts.anomalies()).toContainEqual({ measure: 'memory', path: null, value: gib, usual: 8 * gib });
});

it('defers a migration only if it would outlast this window and fit the next', async () => {
  storePath(stateDir, 'h2', noisy(100, gib / 600, 0.1));
  const ask = async (forecasts: HostForecasts, leftMs: number, lengthMs: number) =>
    await forecasts.activities().forecastWindow({ vm, target, bytesPerSecondMax: 0, leftMs, lengthMs }) !== null;
  const on = await open();
  expect([await ask(on, 300e3, hourMs), await ask(on, 900e3, hourMs), await ask(on, 300e3, 400e3),
    await ask(await open(false), 300e3, hourMs)]).toEqual([true, false, false, false]);
  expect((await records(on)).map(({ action }) => action)).toEqual(['deferred', 'started', 'started']);
});

it('warns of an RPO that a slowing path is about to miss', async () => {
  vi.useFakeTimers({ toFake: ['Date'] });
  const forecasts = await open(false);
  const [rpoMs, lags] = [20_000, [] as { lagMs: number; isWarned: boolean }[]];
  for (const [at, noise] of noisy(60, 1_000, 0.2).entries()) {
    const [tookMs, capturedAtMs] = [(3 + at / 6) * noise, Date.now()];
    const isWarned = forecasts.rpoRisk(vm) !== null;
    vi.setSystemTime(capturedAtMs + tookMs);
    forecasts.pointStored(vm, 'far', { uploadedBytes: 8e6, tookMs, capturedAtMs, rpoMs });
    lags.push({ lagMs: Math.max(8_000, tookMs) + tookMs, isWarned });
    vi.setSystemTime(capturedAtMs + Math.max(8_000, tookMs));
    await new Promise(setImmediate);
  }
  expect(lags.slice(5, 20).some(({ isWarned }) => isWarned)).toBe(false);
  expect(lags.findIndex(({ isWarned }) => isWarned)).toBeGreaterThan(0);
  expect(lags.findIndex(({ isWarned }) => isWarned)).toBeLessThanOrEqual(lags.findIndex(({ lagMs }) => lagMs > rpoMs));
  expect((await records(forecasts))[0]).toMatchObject({ decision: 'rpo', path: 'repository/far', actualMs: expect.any(Number) });
  expect(forecasts.rpoRisk(vm)).not.toBeNull();
  forecasts.forget(vm);
  expect(forecasts.rpoRisk(vm)).toBeNull();
});

const copying = (bytesOnWire: number): SessionProgress => ({
  phase: 'memory', paused: false, bytesOnWire, bytesDone: 1, bytesPlanned: 2, diskBytesDone: 0, etaMs: 20_000,
} as SessionProgress);

/** A migration that sends 10 MB/s on a path that has often been half as fast. */
async function followed(passMs: (elapsedMs: number) => number, deadlineMs = hourMs) {
  storePath(stateDir, 'h2', noisy(20, 7e6, 0.9));
  const forecasts = await open();
  vi.useFakeTimers();
  const startMs = Date.now();
  const forecast = forecasts.follow(vm, target, {
    policy: { ...defaultPolicy, deadlineMs }, progress: () => copying((Date.now() - startMs) * 1e4),
    snapshot: () => ({ bytesLeft: bytes(passMs(Date.now() - startMs) * 1e4), sendBytesPerSecond: bytesPerSecond(1e7) }),
  });
  await vi.advanceTimersByTimeAsync(1_000);
  return { forecasts, forecast };
}

it('gives the ETA a range, and warns when that passes the deadline', async () => {
  const { forecasts, forecast } = await followed(() => 0, 30_000);
  const { lowMs, highMs, deadline } = forecast.annotate(copying(0)).etaRange!;
  expect([lowMs < 20_000, highMs > 30_000, deadline]).toEqual([true, true, 'at-risk']);
  expect((await records(forecasts)).map(({ decision }) => decision)).toEqual(['eta', 'deadline']);
  forecast.commanded({ kind: 'set-deadline', deadlineMs: hourMs });
  expect(forecast.annotate(copying(0)).etaRange?.deadline).toBe('fits');
});

it.each([
  ['fits at p10', () => 10, /at once/], ['fits at p10 later', (ms: number) => (ms < 3_000 ? 90 : 10), /waited 2\.\d s/],
  ['fits only at the present rate', () => 90, /waited 5\.\d s/], ['grows', (ms: number) => ms / 10, /waited 15\.\d s/],
])('times the switchover of a last pass that %s', async (_, passMs, action) => {
  const { forecasts, forecast } = await followed(passMs);
  await Promise.all([forecast.awaitSwitchover(), vi.advanceTimersByTimeAsync(20_000)]);
  expect((await records(forecasts)).at(-1)).toMatchObject({ decision: 'switchover', action: expect.stringMatching(action) });
});

it('measures a stalled path, but not a pause or a pass over holes', () => {
  const disk = (diskBytesDone: number) => ({ ...copying(0), phase: 'disk' as const, diskBytesDone, diskBytesTotal: 9e9 });
  expect([isPathBusy(copying(5), copying(5)), isPathBusy(copying(5), { ...copying(5), paused: true }),
    isPathBusy(disk(1), disk(1e9))]).toEqual([true, false, false]);
});
