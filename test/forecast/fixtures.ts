/** Histories as a host stores them, a tiny model, and seeded noise. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { dayMs, hourMs } from '../../contracts/forecast/history.ts';

/** An ONNX graph that returns the last sample times 0.5, 1 and 2 for both horizons. */
export const lastSampleModel =
  'CAo6zgEKHgoFaW5wdXQKAWEKAWIKAmF4EgRsYXN0IgVTbGljZQoWCgRsYXN0CgFrEgZvdXRwdXQiA011bBIEbGFzdCoRCAEQB0IBYUoIOwAAAAAAAAAqEQgBEAdCAWJKCDwAAAAAAAAAKhIIARAHQgJheEoIAQAAAAAAAAAqIQgGEAFCAWtKGAAAAD8AAIA/AAAAQAAAAD8AAIA/AAAAQFoXCgVpbnB1dBIOCgwIARIICgIIAQoCCDxiGAoGb3V0cHV0Eg4KDAgBEggKAggBCgIIBkIECgAQEQ==';

/** Uniform numbers from 0 to 1. */
export function seeded(seed: number): () => number {
  let state = seed;
  return () => (state = state * 48_271 % 2_147_483_647) / 2_147_483_647;
}

/** Samples within `spread` of a rate. */
export const noisy = (count: number, rate: number, spread: number, random = seeded(7)): number[] =>
  Array.from({ length: count }, () => Math.round(rate * (1 + spread * (2 * random() - 1))));

export function storeFile(stateDir: string, folder: string, name: string, text: string): void {
  mkdirSync(join(stateDir, 'history', folder), { recursive: true });
  writeFileSync(join(stateDir, 'history', folder, name), text);
}

export const storePath = (stateDir: string, path: string, samples: readonly unknown[]): void =>
  storeFile(stateDir, 'paths', `${encodeURIComponent(path)}.json`,
    JSON.stringify({ path, lastAtMs: Date.now(), samples }));

/** Whole days up to yesterday, with each day's memory use. */
export function storeUsage(stateDir: string, memoryByDay: readonly number[]): void {
  const todayMs = Date.now() - Date.now() % dayMs;
  for (const [index, memoryBytes] of memoryByDay.entries()) {
    const dayAtMs = todayMs - (memoryByDay.length - index) * dayMs;
    const hours = Array.from({ length: 24 }, (_, hour) =>
      ({ atMs: dayAtMs + hour * hourMs, observedMs: hourMs, memoryBytes, diskUsedBytes: 0, load: 0.2 }));
    storeFile(stateDir, 'usage', `${new Date(dayAtMs).toISOString().slice(0, 10)}.json`,
      JSON.stringify({ hours, vms: [] }));
  }
}
