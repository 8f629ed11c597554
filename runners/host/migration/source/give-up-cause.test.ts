import { expect, test } from 'vitest';
import { CodedError, failureReport } from '../../../../contracts/failures.ts';
import type { FailureReport } from '../../../../contracts/failures.ts';
import { SilentGuard } from '../../fencing/lease-keeper.ts';
import {
  giveUpCause, lostWithLink, lostWithRunner, ofTarget, targetCause, unlessVmmEnded, whyTakenBack,
} from './give-up-cause.ts';

const broken = new CodedError('link/refused', 'the target expects no such move');
const full = failureReport('preflight/memory', 'no space left');
const never = new Promise<never>(() => undefined);

test('a broken lane gives way to what the target says of itself a moment later', async () => {
  let told: FailureReport | null = null;
  const lost = Promise.withResolvers<never>();
  const cause = giveUpCause(broken, {
    lost: () => lost.promise, told: () => told, sleep: () => never });
  told = full;
  lost.reject(new Error('told'));
  expect(await cause).toMatchObject({ code: 'preflight/memory', detail: 'no space left' });
});

test('a target that says nothing, or whose link is gone, leaves what was seen', async () => {
  const silent = { lost: () => never, told: () => null, sleep: () => Promise.resolve() };
  expect(await giveUpCause(broken, silent)).toBe(broken);
  expect(await giveUpCause(broken, { ...silent, lost: null, sleep: () => never })).toBe(broken);
});

test('a cancel and a failure of our own stay what they are', async () => {
  const said = { lost: null, told: () => full, sleep: () => never };
  const cancelled = new CodedError('migration/cancelled', 'by ann');
  expect(await giveUpCause(cancelled, said)).toBe(cancelled);
  expect(await giveUpCause(new Error('odd'), said)).toMatchObject({ code: 'internal' });
});

test('what broke of our own session gives way too, but not to an echo of itself', async () => {
  const own = new CodedError('engine/failed', 'device state failed');
  const silent = { lost: null, sleep: () => never };
  expect(await giveUpCause(own, { ...silent, told: () => full }))
    .toMatchObject({ code: 'preflight/memory' });
  const gone = failureReport('link/lost', 'the source is gone');
  expect(await giveUpCause(own, { ...silent, told: () => gone })).toBe(own);
});

test('a target whose disks break because its VMM ends says that it has ended', async () => {
  const disk = new CodedError('disk/mirror', 'the export is gone');
  const ends = Promise.withResolvers<CodedError>();
  const cause = targetCause(disk, { vmm: { ended: ends.promise }, world: { sleep: () => never } });
  ends.resolve(new CodedError('vmm/gone', 'killed'));
  expect(await cause).toMatchObject({ code: 'migration/target-gone', detail: 'killed' });
  const alive = { vmm: { ended: never }, world: { sleep: () => Promise.resolve() } };
  expect(await targetCause(disk, alive)).toBe(disk);
  expect(await targetCause(broken, { ...alive, world: { sleep: () => never } })).toBe(broken);
});

test('a VM that stood goes on at its source, and its move with it where something was away', () => {
  const [linked, cut] = [{ isLinked: true }, { isLinked: false }];
  expect(whyTakenBack(full, cut)).toBe(full);
  expect(whyTakenBack(null, cut).code).toBe('migration/torn');
  expect(whyTakenBack(null, linked).code).toBe('migration/torn');
  expect(whyTakenBack(failureReport('runner/session-lost', 'h2'), linked).code).toBe('migration/torn');
  // A tunnel breaks with the link, but also by itself.
  const broken = failureReport('engine/failed', 'device state failed');
  expect(whyTakenBack(broken, cut).code).toBe('migration/torn');
  expect(whyTakenBack(broken, linked)).toBe(broken);
  // It would take its minute again, while the VM stands.
  expect(whyTakenBack(null, { ...linked, exactness: 'before-resume' }).code).toBe('migration/deadline');
});

test('a refusal tells the next runner that the target has given up, the first the truth', () => {
  expect(lostWithRunner(broken, true)).toMatchObject({ code: 'runner/session-lost' });
  expect(lostWithRunner(broken, false)).toBe(broken);
  const full = new CodedError('disk/full', 'h2');
  expect(lostWithRunner(full, true)).toBe(full);
});

test('what broke with the way to the target is tried afresh, what the target said is not', () => {
  const mirror = new CodedError('disk/mirror', 'data: the copy ended');
  expect(lostWithLink(mirror, true)).toMatchObject({
    code: 'runner/session-lost', detail: 'data: the copy ended' });
  expect(lostWithLink(mirror, false)).toBe(mirror);
  const gone = new CodedError('migration/target-gone', 'killed');
  expect(lostWithLink(gone, true)).toBe(gone);
});

test('what broke with the VMM of a source is called by its end, and only that', async () => {
  const lost = new CodedError('runner/session-lost', 'the lane of a disk');
  const [gone, late] = [new CodedError('vmm/gone', ''), new CodedError('migration/deadline', '')];
  expect(await unlessVmmEnded(lost, Promise.resolve(gone))).toBe(gone);
  expect(await unlessVmmEnded(lost, new Promise(() => undefined))).toBe(lost);
  expect(await unlessVmmEnded(late, Promise.resolve(gone))).toBe(late);
});

test('a target whose guard has stalled is replaced, but not one whose QEMU is only slow', () => {
  expect(ofTarget(new SilentGuard('guard.sock')).code).toBe('migration/target-gone');
  expect(ofTarget(new CodedError('vmm/timeout', 'cont')).code).toBe('vmm/timeout');
});
