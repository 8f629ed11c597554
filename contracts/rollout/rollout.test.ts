import { describe, expect, it } from 'vitest';
import { ranked, splitIntoWaves } from './cohort.ts';
import { switchedOffBy, switchNames } from './flags.ts';
import { parseRollOutInput } from './input.ts';

const hosts = (count: number): string[] => Array.from({ length: count }, (_, index) => `h${index}`);

describe('cohorts', () => {
  it('keep their order when hosts are added', () => {
    expect(ranked(hosts(50), 'quic').filter((host) => hosts(20).includes(host))).toEqual(ranked(hosts(20), 'quic'));
    expect(ranked(hosts(20), 'quic')).not.toEqual(ranked(hosts(20), 'filler'));
  });

  it.each([[1, [1]], [3, [1, 1, 1]], [12, [1, 1, 4, 6]], [1_000, [1, 99, 400, 500]]])(
    'of %i hosts make waves of %j', (count, sizes) => {
      const waves = splitIntoWaves(hosts(count), [10, 50, 100]);
      expect(waves.map(({ length }) => length)).toEqual(sizes);
      expect(waves.flat()).toEqual(hosts(count));
    });
});

describe('flags', () => {
  it('turn off their switches', () => {
    expect(switchedOffBy({ 'flag.from-a-later-version': 'off', 'flag.quic': 'on' })).toEqual([]);
    expect(switchedOffBy({ 'flag.compression': 'off' })).toEqual(['encoding', 'packed-disks']);
  });

  it('yield to the kill switch, which leaves the stream engine', () => {
    expect(new Set(switchedOffBy({ 'flag.kill-switch': 'on', 'flag.quic': 'on' })))
      .toEqual(new Set([...switchNames.filter((name) => name !== 'stream-engine'), 'state-sync', 'prediction']));
  });
});

describe('the input of a rollout', () => {
  it('takes text as on a command line', () => {
    expect(parseRollOutInput({ change: 'runner=0.3.0', hosts: 'h1, h2', waves: '25,100', soak: '2h', promqlMax: '1e-3' }))
      .toMatchObject({
        change: { kind: 'runner', value: '0.3.0' }, hosts: ['h1', 'h2'], waves: [25, 100], soak: 7_200_000,
        promqlMax: 0.001,
      });
  });

  it.each([
    [{ change: 'quick=off' }, 'unknown flag "quick"'], [{ change: 'quic=maybe' }, 'quic is on or off, not maybe'],
    [{ change: 'quic' }, 'expected FLAG=on'], [{ change: 'runner=../../tmp' }, 'expected FLAG=on'],
    [{ waves: '10,150' }, 'waves: found'], [{ waves: [0] }, 'from 1 to 100'], [{ waves: [50, 10] }, 'must exceed'],
    [{ soak: 'soon' }, 'soak: found "soon"'], [{ bytesFactor: '0.5' }, 'at least 1'], [{ sook: 1 }, 'unknown field sook'],
    [{ change: 'control=b', hosts: 'h1' }, 'does not run on hosts'],
  ])('refuses %j', (fields, message) => {
    expect(() => parseRollOutInput({ change: 'quic=off', ...fields })).toThrow(message);
  });
});
