import { describe, expect, it } from 'vitest';
import { defaultPolicy } from '../../../contracts/migration.ts';
import type { RunningVm } from '../../../contracts/runner.ts';
import { gib } from '../../../contracts/units.ts';
import {
  chooseEngine, policyAsPrepared, requireVerifiable, withHostObstacles,
} from './engine-choice.ts';
import type { SourceObservations } from './engine-choice.ts';

const plain = { exactnessObstacles: [], streamObstacles: [] };
const directIo = { ...plain, exactnessObstacles: ['O_DIRECT'] };

describe('the engine of a move', () => {
  it.each<[Parameters<typeof chooseEngine>, object]>([
    [[plain, null], { engine: 'direct' }],
    [[{ exactnessObstacles: [] }, null], { engine: 'direct' }],
    [[plain, null, { engine: 'stream' }], { engine: 'stream', reason: 'it was asked for' }],
    [[directIo, null], { engine: 'stream', reason: 'O_DIRECT' }],
    [[plain, 'Linux 6.1'], { engine: 'stream', reason: 'on the target: Linux 6.1' }],
    [[plain, 'Linux 6.1', { engine: 'direct' }], { engine: null, code: 'preflight/kernel' }],
    [[directIo, null, { exactness: 'before-resume' }], { engine: null, code: 'preflight/layout' }],
    [[{ exactnessObstacles: ['NVMe'], streamObstacles: ['NVMe'] }, null], { detail: 'NVMe' }],
    [[{ exactnessObstacles: [] }, null, { engine: 'stream' }], { code: 'input/invalid' }],
  ])('for %j is %j', (given, choice) => {
    expect(chooseEngine(...given)).toMatchObject(choice);
  });

  it.each<[Partial<SourceObservations>, RegExp]>([
    [{}, /"stream".*on the source: Linux 6.1/],
    [{ accelerator: 'tcg' }, /no stream engine: QEMU 8.2.2 damages guests/],
    [{ isStreamOff: true }, /no stream engine: it is switched off on h1/],
    [{ holeBytes: 2048 }, /no stream engine: it needs 2.* of free memory/],
  ])('from an old kernel with %j says %s', (more, said) => {
    const vm = { ...plain, host: 'h1', qemuVersion: '8.2.2' } as unknown as RunningVm;
    const seen = withHostObstacles(vm, {
      kernelObstacle: 'Linux 6.1', accelerator: 'kvm', isStreamOff: false, holeBytes: 0,
      memoryFreeBytes: 1024, ...more,
    });
    expect(JSON.stringify(chooseEngine(seen, null))).toMatch(said);
  });

  it('is not the direct one in silence where an older target has not heard the wish', () => {
    expect(() => policyAsPrepared({ ...defaultPolicy, engine: 'stream' }, {})).toThrow(/update it/);
  });
});

it('refuses verification in a pause only for a local disk that cannot be read in time', () => {
  const check = (disk: object, exactness: 'before-resume' | 'after-resume') => () =>
    requireVerifiable({ disks: [{ name: 'root', ...disk }] } as unknown as RunningVm, { exactness });
  const full = { allocatedBytes: 200 * gib };
  expect(check(full, 'before-resume')).toThrow(/disk root holds 200.*--exactness after-resume/);
  expect(check(full, 'after-resume')).not.toThrow();
  expect(check({ ...full, shared: {} }, 'before-resume')).not.toThrow();
  expect(check({ sizeBytes: 200 * gib, allocatedBytes: gib }, 'before-resume')).not.toThrow();
});
