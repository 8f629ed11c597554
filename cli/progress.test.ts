/** Progress never runs backwards, whatever is reported. */
import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { MigrationPhase, MigrationStatus, SessionProgress } from '../contracts/migration.ts';
import { defaultPolicy } from '../contracts/migration.ts';
import { formatMillis } from '../contracts/units.ts';
import { copyPercent, laterProgress, nextView, progressLine } from './progress.ts';
import type { ProgressView } from './progress.ts';

const phases: readonly MigrationPhase[] = ['preflight', 'reserve', 'prepare-target', 'copy-disk',
  'copy-memory', 'switchover', 'post-copy', 'verify', 'settle', 'release', 'done'];
const count = fc.nat({ max: 2 ** 40 });
const progress: fc.Arbitrary<SessionProgress> = fc.record({
  version: fc.constant(1 as const),
  phase: fc.constantFrom('connecting', 'disk', 'memory', 'switchover', 'post-copy', 'ended'),
  paused: fc.boolean(), round: fc.nat({ max: 99 }), bytesPlanned: count, bytesDone: count,
  bytesOnWire: count, diskBytesTotal: count, diskBytesDone: count, dirtyBytesPerSecond: count,
  sendBytesPerSecond: count, etaMs: fc.option(count), estimatedDowntimeMs: fc.option(count),
  convergence: fc.string(), mirrorMode: fc.constantFrom('none', 'background', 'write-blocking'),
});
const statusOf = (phase: MigrationPhase, percent: number, now: SessionProgress | null) => ({
  version: 1, phase, vm: 'db', source: 'h1', target: 'h2', engine: 'direct', percent,
  size: { memoryBytes: 2_000, diskBytes: 0 },
  pointOfNoReturnPassed: false, policy: defaultPolicy, progress: now, waitingFor: null,
    outcome: null,
}) as unknown as MigrationStatus;
const status = fc.tuple(fc.constantFrom(...phases), fc.float({ min: 0, max: 100, noNaN: true }),
  fc.option(progress)).map(([phase, percent, now]) => statusOf(phase, percent, now));

describe('nextView', () => {
  it('shows how far the check is while the move waits for it, and not afterwards', () => {
    const check = { version: 1, pagesDone: 400, pagesTotal: 1_000, etaMs: 1_800 } as const;
    const status = statusOf('verify', 96.8, null);
    const view = nextView(null, { status, heartbeat: null, check });
    expect(progressLine(view, null))
      .toContain('96.8 %  verify  ETA 1.8 s  verified to 40 %');
    expect(progressLine({ ...view, check: { ...check, etaMs: null } }, null))
      .toContain('ETA: estimating');
    expect(progressLine({ ...view, check: { ...check, pagesDone: 1_000, etaMs: null } }, null))
      .toContain('waiting for the source');
    const over = { status: statusOf('settle', 98, null), heartbeat: null, check };
    const settling = nextView(view, over);
    expect(settling.check).toBeNull();
  });
  it('never falls in percent, bytes, rounds or phase', () => {
    fc.assert(fc.property(fc.array(fc.tuple(status, fc.option(progress)), { minLength: 2 }),
      (looks) => {
      let shown: ProgressView | null = null;
      for (const [seen, heartbeat] of looks) {
        const next: ProgressView = nextView(shown, { status: seen, heartbeat });
        expect(next.percent).toBeGreaterThanOrEqual(0);
        expect(next.percent).toBeLessThanOrEqual(100);
        if (shown !== null) {
          for (const field of ['percent', 'bytesOnWire', 'bytesDone', 'bytesPlanned',
            'round'] as const) {
            expect(next[field]).toBeGreaterThanOrEqual(shown[field]);
          }
          expect(phases.indexOf(next.phase)).toBeGreaterThanOrEqual(phases.indexOf(shown.phase));
        }
        expect(progressLine(next, 100).length).toBeLessThan(100);
        shown = next;
      }
    }));
  });
  it('begins anew, but for the percent, after a torn hand-over', () => {
    const undone = nextView(null, { status: statusOf('compensating', 94, half), heartbeat: null });
    const torn = { count: 1, why: 'the link was lost' };
    const again = nextView(undone, {
      status: { ...statusOf('preflight', 94, null), torn }, heartbeat: null });
    expect(again).toMatchObject({ phase: 'preflight', percent: 94, bytesOnWire: 0 });
    expect(progressLine(again, null)).toMatch(/preflight  switchover 2: the link was lost$/);
  });
  it('turns to compensating when the move is undone', () => {
    const copying = nextView(null, { status: statusOf('copy-memory', 60, null), heartbeat: null });
    const undone = nextView(copying, { status: statusOf('compensating', 0, null),
      heartbeat: null });
    expect(undone).toMatchObject({ phase: 'compensating', percent: 60 });
  });
});

const half = { version: 1, phase: 'memory', paused: false, round: 1, bytesPlanned: 2_000,
  bytesDone: 1_000, bytesOnWire: 900, diskBytesTotal: 0, diskBytesDone: 0, dirtyBytesPerSecond: 10,
  sendBytesPerSecond: 1_048_576, etaMs: 12_345, estimatedDowntimeMs: 8.25, convergence: '',
  mirrorMode: 'none' } as const;

describe('figures', () => {
  it('puts half of the bytes in the middle of the copying scale', () => {
    const size = { memoryBytes: 2_000, diskBytes: 0 };
    expect(copyPercent({ phase: 'copy-memory', progress: half, size })).toBe(49);
  });
  it('gives disks and memory their part of the bytes', () => {
    const size = { memoryBytes: 1_000, diskBytes: 3_000 };
    const disks = { ...half, diskBytesTotal: 600, diskBytesDone: 300 };
    expect(copyPercent({ phase: 'copy-disk', progress: disks, size })).toBe(4 + 90 * 0.375);
    expect(copyPercent({ phase: 'copy-memory', progress: half, size })).toBe(4 + 90 * 0.875);
  });
  it('takes the newer of heartbeat and query', () => {
    expect(laterProgress(half, { ...half, bytesOnWire: 1_000, round: 2 })?.round).toBe(2);
    expect(laterProgress({ ...half, bytesOnWire: 1_000, round: 2 }, half)?.round).toBe(2);
    expect(laterProgress(null, half)).toBe(half);
  });
  it('shows ETA, rates, round, estimated downtime', () => {
    const view = nextView(null, { status: statusOf('copy-memory', 4, half), heartbeat: null });
    expect(progressLine(view, null)).toMatch(
      new RegExp('49\\.0 % {2}copy-memory {2}ETA 12\\.3 s {2}1 MiB/s {2}dirty 10 B/s {2}'
        + 'round 1 {2}downtime ~8\\.3 ms'));
  });
  it('says how short pages get, but not when they go as they are', () => {
    const lineWith = (codec: string): string => {
      const encoding = { codec, reason: 'slow-link', ratio: 3.14 };
      const status = statusOf('copy-memory', 4, { ...half, encoding });
      return progressLine(nextView(null, { status, heartbeat: null }), null);
    };
    expect(lineWith('zstd-3')).toMatch(/on wire {2}zstd-3 3\.1x$/);
    expect(lineWith('none')).toMatch(/on wire$/);
  });
  it('says over how many connections it goes, where the path asks for more', () => {
    const lineWith = (reason: string): string => {
      const status = statusOf('copy-memory', 4, { ...half, connections: { count: 16, reason } });
      return progressLine(nextView(null, { status, heartbeat: null }), null);
    };
    expect(lineWith('no-bbr')).toMatch(/on wire {2}16 connections \(no-bbr\)$/);
    expect(lineWith('bbr')).toMatch(/on wire$/);
  });
  it('names the mode of the path with its round trip', () => {
    const path = { mode: 'internet', isFixed: false, roundTripMs: 100.4, lostPart: 0,
      bytesPerSecond: null, changeCount: 0 } as const;
    const status = statusOf('copy-memory', 4, { ...half, path });
    expect(progressLine(nextView(null, { status, heartbeat: null }), null))
      .toMatch(/on wire {2}internet 100 ms$/);
  });
  it.each([[0.25, '0.3 ms'], [999, '999 ms'], [1_000, '1.0 s'], [59_949, '59.9 s'], [59_960,
    '1 min 00 s'],
    [245_000, '4 min 05 s'], [7_380_000, '2 h 03 min']])('%d is %s', (ms, text) => {
    expect(formatMillis(ms)).toBe(text);
  });
});
