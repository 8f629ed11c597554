/** The step that shuts a guest down. */
import type { HostName } from '../../contracts/identity.ts';
import type { Stopped, StopStep } from '../../contracts/vm-lifecycle.ts';
import { stopSteps } from '../step-options.ts';

export async function shutDown(host: HostName, step: Omit<StopStep, 'version'>): Promise<Stopped> {
  return await stopSteps(host, step.graceMs).stopVm({ version: 1, ...step }) ?? {};
}
