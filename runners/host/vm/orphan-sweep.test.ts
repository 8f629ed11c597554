import { spawn } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { afterEach, beforeEach, describe, expect, it, test } from 'vitest';
import { hostName, incarnation, vmName } from '../../../contracts/identity.ts';
import type { Incarnation, VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { Orphan } from '../../hypervisor/adoption.ts';
import { processStartTime } from '../../hypervisor/guard-process.ts';
import type { HostContext } from '../host-context.ts';
import { isAbandoned, OrphanSweep } from './orphan-sweep.ts';
import { VmMutex } from './vm-mutex.ts';

const [h1, h2, h3] = [hostName('h1'), hostName('h2'), hostName('h3')];
/** Of the VMM that the ledger has started last, and of one before it. */
const [last, older] = [incarnation('2'.repeat(32)), incarnation('1'.repeat(32))];
const entry = (over: Partial<VmEntry>): VmEntry => ({
  phase: 'owned', owner: h2, previous: null, target: null, epoch: 7, lastStarted: 7,
  startedBy: last, ...over }) as VmEntry;

test.each<[string, VmEntry | null, boolean, boolean]>([
  ['another host owns it', entry({}), true, true],
  ['another host owns it, whose move to here is over', entry({ target: h1 }), true, true],
  ['it is on its way to here', entry({ phase: 'preparing', target: h1 }), false, false],
  ['it is on its way elsewhere', entry({ phase: 'preparing', target: h3 }), true, true],
  ['it is ours', entry({ owner: h1 }), false, false],
  ['it has just left: its image may be the only one',
    entry({ phase: 'unsettled', previous: h1 }), true, false],
  ['nobody knows it, and it has run', null, true, false],
  ['nobody knows it, and it never ran', null, false, true],
])('%s', (_what, of, hasRun, abandoned) => {
  expect(isAbandoned({ hasRun, incarnation: null }, of, h1)).toBe(abandoned);
});

test.each<[string, Partial<VmEntry>, Incarnation, boolean]>([
  ['it is the one that the ledger has started here', {}, last, false],
  ['another one has started here since', {}, older, true],
  ['another one is to start here, and has not', { epoch: 8 }, older, false],
  ['the last start was taken back: its stamp decides', { startedBy: null }, older, false],
  ['it has left and is not settled: its memory may be the only one',
    { phase: 'unsettled', owner: h2, previous: h1 }, older, false],
  ['it has come and is not settled', { phase: 'unsettled', previous: h2 }, last, false],
  ['it moves away', { phase: 'preparing', target: h2 }, older, false],
  ['it is on its way to here', { phase: 'preparing', owner: h2, target: h1 }, older, false],
  ['another host has it', { owner: h2 }, last, true],
])('a VMM: %s', (_what, over, of, abandoned) => {
  expect(isAbandoned({ hasRun: true, incarnation: of }, entry({ owner: h1, ...over }), h1))
    .toBe(abandoned);
});

describe('the sweep', () => {
  let folder = '';
  beforeEach(() => { folder = mkdtempSync(join(tmpdir(), 'novacron-sweep-')); });
  afterEach(() => rmSync(folder, { recursive: true }));

  function stand(orphans: Orphan[], owners: Readonly<Record<string, VmEntry>>) {
    const turns = new VmMutex();
    const removed: VmName[] = [];
    let [nowMs, looks] = [0, 0];
    const context = {
      host: h1, log: pino({ level: 'silent' }),
      hypervisor: {
        orphans: async () => { looks += 1; return [...orphans]; },
        look: async () => ({ runState: 'stopped' }),
      },
      world: { nowMs: () => nowMs, ledger: { readVm: async (vm: VmName) => owners[vm] ?? null } },
    } as unknown as HostContext;
    const sweep = new OrphanSweep(context, turns, {
      remove: async (vm) => { removed.push(vm); } });
    return { sweep, turns, removed, looks: () => looks, pass: (ms: number) => { nowMs += ms; } };
  }
  const orphan = (kind: Orphan['kind'], name: string, what = name): Orphan =>
    ({ kind, vm: vmName(name), what, reason: 'by the test', hasRun: true, incarnation: null });

  it('removes what the ledger gives to others, and nothing else', async () => {
    const [theirs, ours] = [join(folder, 'moved.ram'), join(folder, 'kept.ram')];
    for (const path of [theirs, `${theirs}.arrived`, ours]) writeFileSync(path, '');
    const { sweep, removed } = stand([
      orphan('directory', 'moved'), orphan('memory-file', 'moved', theirs),
      orphan('directory', 'kept'), orphan('memory-file', 'kept', ours),
      orphan('directory', 'unknown'), orphan('damaged', 'moved'),
      { ...orphan('memory-file', 'x', ours), vm: null },
    ], { moved: entry({}), kept: entry({ owner: h1 }) });
    await sweep.run();
    expect(removed).toEqual(['moved']);
    expect([theirs, `${theirs}.arrived`, ours].map(existsSync)).toEqual([false, false, true]);
  });

  it('ends a VMM whose VM is elsewhere, and none that may be the VM', async () => {
    const children = ['moved', 'kept', 'unknown'].map((name) => (
      { name, child: spawn('sleep', ['60']) }));
    const vmms = await Promise.all(children.map(async ({ name, child: { pid = 0 } }) => {
      const process = {
        pid, startTime: await processStartTime(pid) ?? 0, vm: vmName(name), incarnation: last };
      return { ...orphan('process', name, String(pid)), incarnation: last, process };
    }));
    const { sweep } = stand(vmms, { moved: entry({}), kept: entry({ owner: h1 }) });
    await sweep.run();
    await expect.poll(() => children.map(({ child }) => child.signalCode))
      .toEqual(['SIGKILL', null, null]);
    for (const { child } of children) child.kill('SIGKILL');
  });

  it('leaves a VM that was only just being made', async () => {
    const orphans = [orphan('directory', 'moved')];
    const { sweep, turns, removed } = stand(orphans, { moved: entry({}) });
    const made = Promise.withResolvers<void>();
    const making = turns.take(vmName('moved'), () => made.promise);
    const swept = sweep.run();
    await new Promise((resolve) => { setTimeout(resolve, 5); });
    orphans.pop();
    made.resolve();
    await Promise.all([making, swept]);
    expect(removed).toEqual([]);
  });

  it('looks every 15 s', async () => {
    const { sweep, looks, pass } = stand([], {});
    await sweep.run();
    pass(14_000);
    await sweep.run();
    expect(looks()).toBe(1);
    pass(1_000);
    await sweep.run();
    expect(looks()).toBe(2);
  });
});
