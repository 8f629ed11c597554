/** Who may track a guest's writes, and when. */
import { expect, test } from 'vitest';
import { CodedError } from '../../../contracts/failures.ts';
import { vmName } from '../../../contracts/identity.ts';
import type { GuestGauge, GuestReading } from '../../data-plane/probes.ts';
import { VmMutex } from '../vm/vm-mutex.ts';
import { GuestProbes } from './guest-probes.ts';

const vm = vmName('web');
const reading: GuestReading = { dataBytes: 1, scanMs: 0, written: [], trials: [] };

function fake(): { gauge: GuestGauge; finish: () => void; said: string[] } {
  const said: string[] = [];
  const { promise, resolve, reject } = Promise.withResolvers<GuestReading>();
  return {
    said, finish: () => resolve(reading),
    gauge: {
      reading: promise.finally(() => said.push('tracking is off')),
      end: () => {
        said.push('ended');
        setTimeout(() => reject(new CodedError('migration/cancelled', 'ended')), 5);
      },
    },
  };
}

test('a move that begins ends the gauge and waits until tracking is off', async () => {
  const turns = new VmMutex();
  const gauges = new GuestProbes(turns);
  const { gauge, said } = fake();
  const watched = gauges.watch(vm, async () => gauge);
  watched.catch(() => undefined);
  await turns.take(vm, async () => {
    await gauges.end(vm);
    said.push('the session begins');
  });
  expect(said).toEqual(['ended', 'tracking is off', 'the session begins']);
  await expect(watched).rejects.toMatchObject({ code: 'migration/open' });
  await gauges.end(vm);
  expect(said).toHaveLength(3);
});

test('two who ask at once share one gauge, a later one gets its own', async () => {
  const gauges = new GuestProbes(new VmMutex());
  const [first, second] = [fake(), fake()];
  const begun = [first, second];
  const begin = async (): Promise<GuestGauge> => {
    const next = begun.shift();
    if (next === undefined) throw new Error('one too many');
    return next.gauge;
  };
  const both = [gauges.watch(vm, begin), gauges.watch(vm, begin)];
  first.finish();
  expect(await Promise.all(both)).toEqual([reading, reading]);
  const later = gauges.watch(vm, begin);
  second.finish();
  expect(await later).toBe(reading);
  expect(begun).toEqual([]);
});
