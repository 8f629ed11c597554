/** Measures a VM and its host for preflight and the choice of engine. Changes nothing. */
import { stat } from 'node:fs/promises';
import type { VmName } from '../../../contracts/identity.ts';
import type { RunningVm } from '../../../contracts/runner.ts';
import { withHostObstacles } from './engine-choice.ts';
import { memoryFreeBytes } from '../vm/memory-admission.ts';
import type { HostContext } from '../host-context.ts';
import { kernelObstacle } from '../incoming/observe-target.ts';

/** The unit of `blocks` in stat(2). */
const blockBytes = 512;

/** Failures: those of Hypervisor.inspect. */
export async function observeSource(
  { hypervisor, config, switchedOff }: Pick<HostContext, 'hypervisor' | 'config' | 'switchedOff'>,
  vm: VmName,
): Promise<RunningVm> {
  const running = await hypervisor.describe(vm);
  const { memoryPath } = await hypervisor.identity(vm);
  const file = memoryPath === null ? null : await stat(memoryPath).catch(() => null);
  return withHostObstacles(running, {
    kernelObstacle: await kernelObstacle(),
    accelerator: config.accelerator,
    isStreamOff: switchedOff().includes('stream-engine'),
    holeBytes: running.memoryBytes - (file?.blocks ?? 0) * blockBytes,
    memoryFreeBytes: await memoryFreeBytes(config.memoryDir),
  });
}
