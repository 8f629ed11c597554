/** A runner that ends for another version. */
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import type { StepCall, VmSteps } from '../../activities/host-activities.ts';
import { vmName } from '../../contracts/identity.ts';
import type { VmName } from '../../contracts/identity.ts';
import { Finish, untilSwitchedOver } from './finish.ts';

const [known, other] = [vmName('known'), vmName('other')];
const call: StepCall = { signal: new AbortController().signal };
const moving = new Set<VmName>();
let finish: Finish;
const asked: VmName[] = [];
const note = async ({ vm }: { readonly vm: VmName }): Promise<void> => { asked.push(vm); };
const bare = { inspectVm: note, checkTarget: note, prepareTarget: note } as unknown as VmSteps;
const begin = (step: 'inspectVm' | 'checkTarget' | 'prepareTarget', vm: VmName): Promise<unknown> =>
  finish.guard(bare)[step]({ vm } as never, call);

beforeEach(() => {
  vi.useFakeTimers();
  asked.length = 0;
  moving.clear();
  finish = new Finish({
    get openMoveCount() { return moving.size; }, isMoving: (vm) => moving.has(vm) });
});
afterEach(() => { vi.useRealTimers(); });

it('takes no new moves once it is asked, and goes on with those that it has', async () => {
  moving.add(known);
  await begin('inspectVm', other);
  finish.ask();
  expect(finish.isAsked).toBe(true);
  for (const step of ['inspectVm', 'checkTarget'] as const) {
    await expect(begin(step, other)).rejects.toMatchObject({ code: 'runner/finishing' });
    await begin(step, known);
  }
  // Its preflight was before.
  await begin('prepareTarget', other);
  expect(asked).toEqual([other, known, known, other]);
});

it('ends when no move is open, and not before it is asked', async () => {
  let isOver = false;
  void finish.over.then(() => { isOver = true; });
  await vi.advanceTimersByTimeAsync(60_000);
  expect(isOver).toBe(false);
  moving.add(known);
  finish.ask();
  await vi.advanceTimersByTimeAsync(60_000);
  expect(isOver).toBe(false);
  moving.clear();
  await vi.advanceTimersByTimeAsync(1_000);
  expect(isOver).toBe(true);
});

it('waits for a hand-over, and not for ever', async () => {
  vi.useRealTimers();
  let looks = 0;
  await untilSwitchedOver(() => { looks += 1; return looks < 3; });
  expect(looks).toBe(3);
  await untilSwitchedOver(() => true, 50);
});
