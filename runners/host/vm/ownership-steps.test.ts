/** Every combination of what the decisions read, against tables whose rows must not overlap. */
import { describe, expect, it } from 'vitest';
import { hostName } from '../../../contracts/identity.ts';
import { timing } from '../../../contracts/limits.ts';
import { adoptionStep, idleStep } from './ownership-steps.ts';
import type { AdoptionStep, IdleStep, LocalCopy } from './ownership-steps.ts';

const ready = { side: 'target', migration: 'this', epoch: 4, stage: 'open' };
const notes = {
  none: null, ready, damaged: { ...ready, stage: 'damaged', exactness: {} },
  ofSource: { ...ready, side: 'source' }, ofOtherMigration: { ...ready, migration: 'other' },
  ofOtherEpoch: { ...ready, epoch: 3 },
};
const both = [false, true];
const hosts = ['here', 'other', null] as const;
const shared = {
  phase: ['absent', 'owned', 'preparing', 'unsettled'], owner: hosts, previous: hosts, started: both,
  runState: ['absent', 'starting', 'incoming', 'running', 'paused', 'stopped', 'failed'],
  note: Object.keys(notes) as (keyof typeof notes)[],
} as const;
const ofAdoption = { ...shared, target: hosts, arrival: both, quarantined: both };
const ofIdle = { ...shared, wanted: both, quiesced: both, pagesMissing: both, migrating: both, late: both };
const ofFenced = { ...ofIdle, runState: ['failed'], fenced: [true] } as const;

type Axes = typeof ofAdoption & typeof ofIdle & Pick<typeof ofFenced, 'fenced'>;
type Case = { readonly [Axis in keyof Axes]?: Axes[Axis][number] };
type SomeAxes = { readonly [Axis in keyof Axes]?: readonly Axes[Axis][number][] };
/** An axis that a row leaves out may have any value. A case that no row names is left alone. */
type Row<Step> = readonly [Step, SomeAxes];

function casesOf(axes: SomeAxes): Case[] {
  let cases: Case[] = [{}];
  for (const [axis, values] of Object.entries(axes)) {
    cases = cases.flatMap((one) => values.map((value) => ({ ...one, [axis]: value })));
  }
  return cases;
}

const copyOf = (one: Case): LocalCopy => ({
  host: hostName('here'), runState: one.runState, note: notes[one.note ?? 'none'], isFencedSource: one.fenced ?? false,
  entry: {
    phase: one.phase, owner: one.owner, previous: one.previous, target: one.target,
    epoch: 5, lastStarted: one.started ? 5 : 4, changedAtMs: 0,
    migration: one.migrating === false ? null : 'this', desired: one.wanted ? 'running' : 'stopped',
    quiesced: one.quiesced ? {} : null, ready: { missingPageCount: one.pagesMissing ? 1 : 0 },
    arrival: one.arrival ? {} : undefined, cloudMove: one.quarantined ? { stage: 'committed' } : undefined,
  },
}) as unknown as LocalCopy;

/** The first cases whose step is not that of exactly one row. */
function deviations<Step>(axes: SomeAxes, table: readonly Row<Step>[], decide: (one: Case) => Step) {
  const rows = table.map(([step, when]) => ({ step, when: Object.entries<readonly unknown[]>(when) }));
  return casesOf(axes).flatMap((one) => {
    const matching = rows.filter(({ when }) => when.every(([axis, values]) => values.includes(one[axis as keyof Case])));
    const expected = matching.map(({ step }) => step).join() || 'leave';
    const actual = decide(one);
    return actual === expected ? [] : [{ ...one, expected, actual }];
  }).slice(0, 3);
}

const elsewhere = ['other', null] as const;
const undamaged = shared.note.filter((note) => note !== 'damaged');
const arriving = { phase: ['unsettled'], owner: ['here'] } as const;

describe('a copy of a VM gets the step of the table', () => {
  it('when a runner adopts it', () => {
    const running = { phase: ['absent', 'owned', 'preparing'], owner: ['here'], runState: ['running'] } as const;
    const arrived = { ...arriving, started: [true], note: undamaged };
    const table: Row<AdoptionStep>[] = [
      ['retire', { owner: elsewhere, phase: ['absent', 'owned'] }],
      ['retire', { owner: elsewhere, phase: ['unsettled'], previous: elsewhere }],
      ['retire', { owner: elsewhere, phase: ['preparing'], target: elsewhere }],
      ['retire', { owner: elsewhere, phase: ['preparing'], target: ['here'], arrival: [false],
        runState: shared.runState.filter((state) => state !== 'incoming') }],
      ['keep-source-image', { owner: elsewhere, phase: ['unsettled'], previous: ['here'] }],
      ['start-arrival', { ...arriving, started: [false], note: ['ready', 'damaged'] }],
      ['report-damage', { ...arrived, note: ['damaged'] }],
      ['resume-arrival', { ...arrived, runState: ['paused'] }],
      ['open-nics', { ...arrived, runState: ['running'], quarantined: [false] }],
      ['close-nics', { ...arrived, runState: ['running'], quarantined: [true] }],
      ['open-nics', { ...running, quarantined: [false] }],
      ['close-nics', { ...running, quarantined: [true] }],
    ];
    expect(deviations(ofAdoption, table, (one) => adoptionStep(copyOf(one)))).toEqual([]);
  });

  it('when no session attends it', () => {
    const wanted = { phase: ['owned'], owner: ['here'], wanted: [true] } as const;
    const abandoned = { runState: ['paused'], migrating: [true], late: [true] } as const;
    const unstarted = { ...abandoned, phase: ['unsettled'], previous: ['here'], started: [false] } as const;
    const table: Row<IdleStep>[] = [
      ['retire', { phase: ['owned'], owner: elsewhere }],
      ['start', { ...wanted, runState: ['paused'] }],
      ['start', { ...wanted, runState: ['failed'], started: [false] }],
      ['resume-arrival', { ...arriving, runState: ['paused'], note: undamaged, started: [true], pagesMissing: [false] }],
      ['serve-pages', { phase: ['unsettled'], owner: elsewhere, previous: ['here'], started: [true], pagesMissing: [true] }],
      ['resume-source', { ...abandoned, phase: ['preparing'], owner: ['here'], quiesced: [false] }],
      ['abort', { ...abandoned, phase: ['preparing'], owner: ['here'], quiesced: [true] }],
      ['revert', unstarted],
      ['revert', { ...unstarted, runState: ['failed'], fenced: [true] }],
    ];
    const decide = (one: Case) => idleStep(copyOf(one), timing.blackoutSelfDecisionMs + (one.late ? 1 : 0));
    expect(deviations(ofIdle, table, decide)).toEqual([]);
    expect(deviations(ofFenced, table, decide)).toEqual([]);
  });
});
