import { pino } from 'pino';
import { describe, expect, test } from 'vitest';
import type { VerificationReport } from '../../../../contracts/migration/verification.ts';
import { CodedError } from '../../../../contracts/failures.ts';
import { verifyArrival } from './verification.ts';
import type { Verification } from './verification.ts';

const compared = { pageCount: 100, wrongPageCount: 0, wallMs: 5, cpuMs: 4 };

/** A check whose steps are noted in order. */
function scene(facts: {
  readonly sourceWrong?: number; readonly wrong?: number; readonly written?: number;
  readonly mode?: Verification['mode']; readonly hangs?: boolean; readonly pauseFails?: boolean;
  readonly sourceGone?: Promise<void>;
  readonly leaseFails?: boolean;
  /** Blocks that differ, and how many of them have no mark of the guest at each look. */
  readonly blocks?: {
    readonly differing: number; readonly unmarked: readonly number[];
    readonly unfetched?: string; readonly left?: number; readonly unserved?: boolean;
  };
}): { readonly trace: string[]; readonly run: () => Promise<VerificationReport> } {
  const trace: string[] = [];
  const { wrong = 0, written = 0, sourceWrong = wrong, mode = 'after-resume' } = facts;
  const step = async (name: string): Promise<void> => { trace.push(name); };
  const { blocks } = facts;
  const unmarked = [...blocks?.unmarked ?? []];
  return {
    trace,
    run: () => verifyArrival({
      mode, epoch: 7, msMax: facts.hangs === true ? 30 : 5_000, goneMsMax: 5, progress: () => 0, sourceGone: facts.sourceGone ?? new Promise(() => undefined), log: pino({ level: 'silent' }),
      session: {
        beginCheck: () => { trace.push('begin'); },
        waitChecked: () => facts.hangs === true ? new Promise(() => undefined) : Promise.resolve({
          source: { ...compared, wrongPageCount: sourceWrong }, target: compared,
          writtenPageCount: 3, wrongPageCount: wrong,
        }),
        repair: async () => {
          await step('repair');
          return { repairedPageCount: wrong - written, writtenPageCount: written };
        },
        endCheck: () => step('end'),
        comparedDisks: async () => ({
          blockCount: 1000, differingBlockCount: blocks?.differing ?? 0, wallMs: 7, cpuMs: 6 }),
        wrongBlocks: async () => unmarked.shift() ?? 0,
        fetchBlocks: async () => {
          await step('fetch');
          if (blocks?.unfetched !== undefined) throw new Error(blocks.unfetched);
          return [{ disk: 0, offset: 65_536, path: '/b' }];
        },
        blocksLeft: async () => blocks?.left ?? 0,
      },
      disks: blocks === undefined ? null : {
        exports: [], store: { directory: '/run', uid: 7 },
        serve: async () => {
          await step('serve');
          if (blocks.unserved === true) throw new CodedError('vmm/timeout', 'no exports');
        },
        serveWritten: () => step('serve-written'),
        noteWrites: () => step('note-writes'),
        write: () => step('write'),
        letGo: () => step('let-go'),
      },
      vmm: {
        pause: async () => {
          await step('pause');
          if (facts.pauseFails === true) throw new CodedError('vmm/gone', 'it ended');
        },
        goOn: () => step('go-on'),
      },
      gates: {
        bindLease: async (epoch) => {
          await step(`lease-${epoch}`);
          if (facts.leaseFails === true) throw new CodedError('ownership/refused', 'no lease');
        },
      },
      noteDamage: (report) => step(`note-${report?.kind ?? 'none'}-${report?.damagedPageCount}`),
    }),
  };
}

describe('the check of an arrival', () => {
  test('an exact one is only watched', async () => {
    const { trace, run } = scene({});
    expect(await run()).toMatchObject({ kind: 'exact', detail: '', writtenPageCount: 3 });
    expect(trace).toEqual(['begin', 'end']);
  });

  test('what was sent again before the start is told', async () => {
    const { run } = scene({ sourceWrong: 2, mode: 'before-resume' });
    expect(await run()).toMatchObject({
      kind: 'exact', detail: '2 pages that tracking missed were sent again before the start' });
  });

  test('a repair is made while the VM stands, and damage is assumed until it is over', async () => {
    const { trace, run } = scene({ wrong: 2 });
    expect(await run()).toMatchObject({ kind: 'repaired', repairedPageCount: 2, damagedPageCount: 0 });
    expect(trace).toEqual([
      'begin', 'note-damaged-2', 'pause', 'repair', 'note-none-undefined', 'lease-7', 'go-on', 'end',
    ]);
  });

  test('a VM that was put right and can not go on is left to whoever finds it standing', async () => {
    const { trace, run } = scene({ wrong: 2, leaseFails: true });
    expect(await run()).toMatchObject({ kind: 'repaired', damagedPageCount: 0 });
    expect(trace.slice(-3)).toEqual(['note-none-undefined', 'lease-7', 'end']);
  });

  test('a VM with a written wrong page never goes on by itself', async () => {
    const { trace, run } = scene({ wrong: 2, written: 1 });
    expect(await run()).toMatchObject({ kind: 'damaged', repairedPageCount: 1, damagedPageCount: 1 });
    expect(trace).toEqual([
      'begin', 'note-damaged-2', 'pause', 'repair', 'note-damaged-1', 'end',
    ]);
  });

  test('a check that does not end is unverified and says why', async () => {
    const hanging = scene({ hangs: true });
    expect(await hanging.run()).toMatchObject({
      kind: 'unverified', detail: expect.stringContaining('made no progress') as string });
    expect(hanging.trace).toEqual(['begin', 'end']);
    expect(await scene({ hangs: true, sourceGone: Promise.resolve() }).run()).toMatchObject({
      kind: 'unverified', detail: 'the source went away before it had compared' });
    expect(await scene({ sourceGone: Promise.resolve() }).run()).toMatchObject({ kind: 'exact' });
  });

  test('wrong pages that can not be repaired are damage', async () => {
    const { trace, run } = scene({ wrong: 1, pauseFails: true });
    expect(await run()).toMatchObject({ kind: 'damaged', damagedPageCount: 1 });
    expect(trace).toEqual(['begin', 'note-damaged-1', 'pause', 'end']);
  });

  test('off asks for nothing', async () => {
    const { trace, run } = scene({ mode: 'off' });
    expect(await run()).toMatchObject({ kind: 'off' });
    expect(trace).toEqual([]);
  });

  describe('of disks', () => {
    test('is over where nothing differs', async () => {
      const { trace, run } = scene({ blocks: { differing: 0, unmarked: [] } });
      expect(await run()).toMatchObject({
        kind: 'exact', detail: '', disks: { blockCount: 1000, wrongBlockCount: 0, cpuMs: 6 } });
      expect(trace).toEqual(['serve', 'begin', 'end', 'let-go']);
    });

    test('asks for nothing more where the guest has written all that differs', async () => {
      const { trace, run } = scene({ blocks: { differing: 40, unmarked: [1, 0] } });
      expect(await run()).toMatchObject({
        kind: 'exact', disks: { wrongBlockCount: 0, writtenBlockCount: 40 } });
      expect(trace).toEqual([
        'serve', 'begin', 'serve-written', 'serve-written', 'end', 'let-go']);
    });

    test('puts wrong blocks right while the VM stands', async () => {
      const { trace, run } = scene({ blocks: { differing: 5, unmarked: [2, 2, 2, 1] } });
      expect(await run()).toMatchObject({
        kind: 'repaired', detail: expect.stringContaining('1 block of the disks arrived wrong'),
        disks: { wrongBlockCount: 1, writtenBlockCount: 4 },
      });
      const [from, to] = [trace.indexOf('fetch'), trace.indexOf('end')];
      expect(trace.slice(from, to)).toEqual([
        'fetch', 'note-damaged-0', 'pause', 'serve-written', 'fetch', 'write', 'note-none-undefined',
        'lease-7', 'go-on']);
    });

    test('lets the VM go on where its last writes were only late to be marked', async () => {
      const { trace, run } = scene({
        blocks: { differing: 1, unmarked: [1, 1, 1, 0], unfetched: 'no link' } });
      expect(await run()).toMatchObject({ kind: 'exact', disks: { wrongBlockCount: 0 } });
      expect(trace).toContain('go-on');
      expect(trace).not.toContain('write');
    });

    test.each([
      [{ unfetched: 'no link' }, /no link/], [{ left: 1 }, /could not be written/],
    ])('keeps a VM standing whose blocks can not be put right: %j', async (how, why) => {
      const { trace, run } = scene({ blocks: { differing: 1, unmarked: [1, 1, 1, 1], ...how } });
      expect(await run()).toMatchObject({ kind: 'damaged', detail: expect.stringMatching(why) });
      expect(trace).not.toContain('go-on');
    });

    test('says why it failed, and what was found of memory', async () => {
      const { run } = scene({ blocks: { differing: 0, unmarked: [], unserved: true } });
      expect(await run()).toMatchObject({
        kind: 'unverified', detail: 'disks: no exports', writtenPageCount: 3 });
    });

    test('leaves damaged memory what it is', async () => {
      const { trace, run } = scene({
        wrong: 1, written: 1, blocks: { differing: 1, unmarked: [1, 1, 1, 1] } });
      const report = await run();
      expect(report).toMatchObject({ kind: 'damaged', damagedPageCount: 1 });
      expect(report.detail).toMatch(/of memory arrived wrong.*; 1 block of the disks/);
      expect(trace).toContain('write');
      expect(trace).not.toContain('go-on');
    });
  });
});
