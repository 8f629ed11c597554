/**
 * Chooses the engine of a migration: direct where possible, else stream. The source reports the
 * obstacles to each, and the target chooses when it prepares. Pure.
 */
import type { Engine } from '../../../contracts/migration/engine.ts';
import { CodedError, type FailureCode } from '../../../contracts/failures.ts';
import { timing } from '../../../contracts/limits.ts';
import type { MigrationPolicy } from '../../../contracts/migration.ts';
import { runningLocalDisks, type HostFacts, type RunningVm } from '../../../contracts/runner.ts';
import type { TargetEndpoint } from '../../../contracts/migration/transport.ts';
import { formatBytes, gib } from '../../../contracts/units.ts';

/** Older ones lose some of what a guest writes under TCG, and call the migration completed. */
const soundTcgMajorMin = 9;

export type EngineChoice =
  | { readonly engine: 'direct' }
  | { readonly engine: 'stream'; readonly reason: string }
  | { readonly engine: null; readonly code: FailureCode; readonly detail: string };

/** The source host's observations, in addition to the VMM's replies. */
export interface SourceObservations {
  readonly kernelObstacle: string | null;
  readonly accelerator: HostFacts['accelerator'];
  readonly isStreamOff: boolean;
  /** Holes in the VM's memory file: QEMU's reads allocate them. */
  readonly holeBytes: number;
  readonly memoryFreeBytes: number;
}

/** Returns the VM with its host's obstacles to each engine added. */
export function withHostObstacles(vm: RunningVm, seen: SourceObservations): RunningVm {
  const isUnsound = seen.accelerator === 'tcg'
    && Number.parseInt(vm.qemuVersion, 10) < soundTcgMajorMin;
  return {
    ...vm,
    exactnessObstacles: [
      ...vm.exactnessObstacles,
      ...(seen.kernelObstacle === null ? [] : [`on the source: ${seen.kernelObstacle}`]),
    ],
    streamObstacles: [
      ...vm.streamObstacles ?? [],
      ...(seen.isStreamOff ? [`it is switched off on ${vm.host}`] : []),
      ...(isUnsound ? [`QEMU ${vm.qemuVersion} damages guests under TCG, 9.0 does not`] : []),
      ...(seen.holeBytes > seen.memoryFreeBytes
        ? [`it needs ${formatBytes(seen.holeBytes)} of free memory on ${vm.host}`] : []),
    ],
  };
}

/** `engine: null` gives the reason why neither works; `kernelObstacle` is the target's. */
export function chooseEngine(
  vm: Pick<RunningVm, 'exactnessObstacles' | 'streamObstacles'>, kernelObstacle: string | null,
  wanted: Pick<MigrationPolicy, 'engine' | 'exactness'> = {},
): EngineChoice {
  const reasons = [
    ...vm.exactnessObstacles,
    ...(kernelObstacle === null ? [] : [`on the target: ${kernelObstacle}`]),
  ];
  if (reasons.length === 0 && wanted.engine !== 'stream') return { engine: 'direct' };
  const against = [
    ...vm.streamObstacles ?? ['the runner of the source is too old for it'],
    ...(wanted.engine === 'direct' ? ['the direct one was asked for'] : []),
    ...(wanted.exactness === 'before-resume' ? ['it compares no images (--exactness)'] : []),
  ];
  if (against.length === 0) {
    return { engine: 'stream', reason: reasons.join('; ') || 'it was asked for' };
  }
  const further = against.filter((text) => !reasons.includes(text));
  const code = vm.exactnessObstacles.length > 0 ? 'preflight/layout'
    : kernelObstacle === null ? 'input/invalid' : 'preflight/kernel';
  const detail = [...reasons, ...further.map((text) => `no stream engine: ${text}`)].join('; ');
  return { engine: null, code, detail };
}

/** One thread compares a disk, and no core hashes faster than this. */
const comparedBytesPerSecondMax = 2 * gib;

/** Failure: input/invalid, if verification would pause the VM until its timeout and then fail. */
export function requireVerifiable(
  vm: Pick<RunningVm, 'disks'>, { exactness }: Pick<MigrationPolicy, 'exactness'>,
): void {
  if (exactness !== 'before-resume') return;
  const seconds = timing.exactnessCheckMsMax / 1_000;
  for (const { name, allocatedBytes = 0 } of runningLocalDisks(vm)) {
    if (allocatedBytes <= comparedBytesPerSecondMax * seconds) continue;
    throw new CodedError('input/invalid', `disk ${name} holds ${formatBytes(allocatedBytes)}, more `
      + `than can be verified in a pause of ${seconds} s: use --exactness after-resume`);
  }
}

/** Returns the policy without the options that need the direct engine. */
export const policyFor = (engine: Engine, policy: MigrationPolicy): MigrationPolicy => (
  engine === 'direct' ? { ...policy, engine }
    : { ...policy, engine, exactness: 'off', postCopy: 'never', rdma: false });

/** Like `policyFor`, at the source. Failure: input/invalid if the target ignored the request. */
export function policyAsPrepared(
  policy: MigrationPolicy, { streamReason }: Pick<TargetEndpoint, 'streamReason'>,
): MigrationPolicy {
  if (streamReason !== undefined) return policyFor('stream', policy);
  if (policy.engine !== 'stream') return policyFor('direct', policy);
  throw new CodedError(
    'input/invalid', 'the runner of the target has no stream engine: update it, or omit --engine');
}
