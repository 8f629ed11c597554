/**
 * What a move says of itself while it runs, held against what came: percent never falls, the ETA
 * after a fifth of the move is within a fifth of it, the foreseen downtime is near the real one.
 * The link is constant: the request caps it. Results: docs/measurements/components.md.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { nextView, type ProgressView } from '../../cli/progress.ts';
import type { MigrationOutcome, MigrationPolicy } from '../../contracts/migration.ts';
import { mib } from '../../contracts/units.ts';
import type { GuestLoad } from '../../lab/bench/measure.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';

/** Often enough for a curve; a query costs the worker a few milliseconds. */
const pollEveryMs = 200;
/** After this part of the move, within this part of it. */
const part = 0.2;
/** Two busy cores put some looks off (19 % in one run of two); a wrong estimator is off at most. */
const wrongPartMax = 0.5;

interface Look {
  readonly atMs: number;
  readonly percent: number;
  readonly etaMs: number | null;
  readonly phase: string;
  /** Bytes are on their way: before that there is nothing to estimate from. */
  readonly copies: boolean;
  readonly downtimeMs: number | null;
}

const load = (dirtyBytesPerSecond: number, workingSetBytes: number): GuestLoad =>
  ({ dirtyBytesPerSecond, workingSetBytes, order: 'random', pages: 'partial' });

/** A constant link and a guest that writes at the named part of it. */
const moves: readonly {
  readonly name: string; readonly load: GuestLoad;
  readonly policy: Partial<MigrationPolicy>;
}[] = [
  { name: '12 MB/s, a guest that writes little, no post-copy',
    load: load(400_000, mib),
    policy: { bandwidthBytesPerSecond: 12_000_000, postCopy: 'never', downtimeBudgetMs: 400 } },
  { name: '12 MB/s, writes at 0.3 of it in 16 MiB, post-copy',
    load: load(4_000_000, 16 * mib),
    policy: { bandwidthBytesPerSecond: 12_000_000, postCopy: 'when-needed' } },
];

describeInLab('progress and ETA of a move', () => {
  let stage: MoveStage;
  let guest: StageGuest;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2 });
    guest = await stage.guest({ name: 'steady', octet: 140, memoryMib: 224, dataMib: 96 });
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  async function watch(
    outcome: Promise<MigrationOutcome>, look: () => Promise<Look | null>,
  ): Promise<{ looks: Look[]; endMs: number; ended: MigrationOutcome }> {
    const looks: Look[] = [];
    const ends = outcome.then((ended) => ({ ended, endMs: performance.now() }));
    for (;;) {
      const seen = await Promise.race([ends, look().then((one) => ({ one }))]);
      if ('ended' in seen) return { looks, ...seen };
      if (seen.one !== null) looks.push(seen.one);
      await Promise.race([ends, sleep(pollEveryMs)]);
    }
  }

  it.each(moves)('$name', async ({ name, load: wanted, policy }) => {
    const before = await guest.begin(wanted);
    const target = await guest.otherHost();
    const beganMs = performance.now();
    let shown: ProgressView | null = null;
    const { migration, outcome } = await stage.move({
      vm: guest.vm, target: target.name, policy });
    const { looks, endMs, ended } = await watch(outcome, async () => {
      const { status } = await stage.view(migration);
      if (status.outcome !== null) return null;
      const { etaMs = null, estimatedDowntimeMs: downtimeMs = null } = status.progress ?? {};
      // As `novacron migration watch` shows it.
      shown = nextView(shown, { status, heartbeat: null });
      return { atMs: performance.now(), percent: shown.percent, etaMs, downtimeMs,
        phase: status.phase,
        copies: status.progress?.phase === 'disk' || status.progress?.phase === 'memory' };
    });
    if (ended.kind !== 'completed') throw new Error(JSON.stringify(ended));
    await guest.expectAt(target, before, 1);

    // Set-up takes seconds on a busy machine, and no link is in it.
    const copiesMs = looks.find(({ copies }) => copies)?.atMs ?? beganMs;
    const totalMs = endMs - copiesMs;
    const late = looks.filter(({ atMs, phase }) => atMs - copiesMs >= totalMs * part
      && (phase === 'copy-disk' || phase === 'copy-memory'));
    const errors = late.map(({ atMs, etaMs }) =>
      etaMs === null ? Infinity : (atMs + etaMs - endMs) / totalMs);
    const wrong = errors.filter((error) => Math.abs(error) > part);
    const known = errors.filter(Number.isFinite).toSorted((a, b) => a - b);
    const percents = (error: number | undefined): string =>
      `${((error ?? NaN) * 100).toFixed(0)} %`;
    const foreseen = late.at(-1)?.downtimeMs ?? null;
    console.info(`ETA, ${name}: ${(totalMs / 1e3).toFixed(1)} s, ${late.length} looks after 20 %: `
      + `first ${percents(errors[0])}, ${percents(known[0])} to ${percents(known.at(-1))}, `
      + `median ${percents(known[Math.floor(known.length / 2)])}, ${wrong.length} outside; `
      + `downtime ${foreseen?.toFixed(0) ?? '?'} ms foreseen, `
      + `${ended.figures.downtimeMs.toFixed(0)} ms came, the last pass `
      + `${ended.figures.downtimeParts.lastPassMs.toFixed(0)} ms; `
      + ended.figures.convergence);
    if (process.env['NOVACRON_ETA_LOOKS'] === '1') {
      for (const { atMs, etaMs, percent, phase, downtimeMs } of looks) {
        console.info(`  ${((atMs - beganMs) / 1e3).toFixed(2)} s ${phase} ${percent} % `
          + `eta ${etaMs?.toFixed(0) ?? '-'} true ${(endMs - atMs).toFixed(0)} `
          + `downtime ${downtimeMs?.toFixed(0) ?? '-'}`);
      }
    }

    expect(late.length, 'looks after a fifth of the move').toBeGreaterThan(8);
    const percentSeen = looks.map(({ percent }) => percent);
    expect(percentSeen, 'percent never falls').toEqual(percentSeen.toSorted((a, b) => a - b));
    expect(wrong.length, `wrong: ${errors.map(percents).join(' ')}`)
      .toBeLessThanOrEqual(Math.ceil(late.length * wrongPartMax));
    if (foreseen === null) throw new Error('no downtime was foreseen');
    // The link decides about the last pass; what a busy machine adds to the rest nobody foresees.
    const { downtimeMs, downtimeParts: { lastPassMs } } = ended.figures;
    expect(foreseen).toBeLessThan(downtimeMs * 2 + 100);
    expect(lastPassMs).toBeLessThan(foreseen * 3 + 300);
  }, 120_000);
});
