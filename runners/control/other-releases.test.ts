import { pino } from 'pino';
import { expect, it } from 'vitest';
import { Overlap } from './other-releases.ts';

function overlap() {
  const world = { needed: ['0.2.0'] as string[] | Error, running: new Set<string>(), starts: 0 };
  const workers = new Overlap({
    log: pino({ level: 'silent' }),
    needed: () => (world.needed instanceof Error ? Promise.reject(world.needed) : Promise.resolve(world.needed)),
    start: async (release) => {
      if (release === '9.0.0') throw new Error('not installed');
      world.running.add(release);
      world.starts += 1;
      return { isRunning: () => world.running.has(release), stop: async () => void world.running.delete(release) };
    },
  });
  return { world, workers };
}

it('ends a worker only after two looks in a row without a need for it', async () => {
  const { world, workers } = overlap();
  for (const needed of [['0.2.0'], [], ['0.2.0'], []]) {
    world.needed = needed;
    expect(await workers.adjust()).toBe(true);
  }
  expect([world.starts, world.running.size]).toEqual([1, 1]);
  expect(await workers.adjust()).toBe(false);
  expect(world.running.size).toBe(0);
});

it('keeps a worker while Temporal is away, and replaces one that has died', async () => {
  const { world, workers } = overlap();
  await workers.adjust();
  world.needed = new Error('away');
  for (let look = 0; look < 3; look += 1) await expect(workers.adjust()).rejects.toThrow('away');
  expect(world.running.delete('0.2.0')).toBe(true);
  world.needed = ['0.2.0'];
  await workers.adjust();
  expect([...world.running]).toEqual(['0.2.0']);
});

it('serves the other releases if one cannot start, and ends all with itself', async () => {
  const { world, workers } = overlap();
  world.needed = ['9.0.0', '0.2.0'];
  await workers.adjust();
  expect([...world.running]).toEqual(['0.2.0']);
  await workers.close();
  expect(world.running.size).toBe(0);
});
