import { describe, expect, it } from 'vitest';
import { codecRecord } from '../compression/codec-command.ts';
import { brokenRun } from '../measure.ts';
import type { RunRecord } from '../measure.ts';
import { summariseWaves, waveOf } from './series.ts';
import type { WaveRecord } from './series.ts';

const move = (wholeMs: number | null, guestVerified = true): RunRecord => ({
  ...brokenRun('direct', 1, 'nothing'), wholeMs, guestVerified,
});
const wave = (engine: WaveRecord['engine'], fields: Partial<WaveRecord>): WaveRecord => ({
  msg: 'wave', engine, run: 1, wireBytes: 100, wholeMs: 50, guests: 4, verified: 4, ...fields,
});

describe('a wave', () => {
  const seen = { engine: 'direct', run: 1, wireBytes: 7 } as const;
  it('takes the sum of its moves, or the longest of those that went on together', () => {
    const moves = [move(30), move(50)];
    expect(waveOf(moves, { ...seen, together: false }).wholeMs).toBe(80);
    expect(waveOf(moves, { ...seen, together: true })).toMatchObject({
      wholeMs: 50, wireBytes: 7, guests: 2, verified: 2 });
  });
  it('has no time when a move did not end, and tells how many guests are good', () => {
    expect(waveOf([move(30), move(null, false)], { ...seen, together: false }))
      .toMatchObject({ wholeMs: null, guests: 2, verified: 1 });
  });
  it('is compared by medians of the good ones', () => {
    const { engines, shortfall } = summariseWaves([
      wave('direct', { wireBytes: 20 }), wave('direct', { wireBytes: 1, verified: 3 }),
      wave('qemu', { wholeMs: 100 }), wave('qemu-multifd', { verified: 0 }),
    ]);
    expect(engines).toMatchObject([
      { engine: 'direct', waves: 2, good: 1, wireBytes: 20 },
      { engine: 'qemu', ofPeer: { wireBytes: 0.2, wholeMs: 0.5 } },
      { engine: 'qemu-multifd', good: 0, wireBytes: null, ofPeer: { wireBytes: null } },
    ]);
    expect(shortfall).toBe('no run of qemu-multifd succeeded');
  });
});

describe('a codec', () => {
  it('is told by its ratio and by bytes of memory for a second of CPU time', () => {
    expect(codecRecord('lz4', {
      pageBytes: 3e6, encodedBytes: 1e6, encodeCpuMs: 10, decodeCpuMs: null,
    })).toMatchObject({
      ratio: 3, encodedMegabytesPerCpuSecond: 300, decodedMegabytesPerCpuSecond: null });
  });
});
