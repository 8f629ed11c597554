/** The first step of `createVm`: checks the spec, chooses the host and fills in the defaults. */
import { CodedError } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import { completeSpec } from '../../contracts/input/vm-defaults.ts';
import type { ImageFacts } from '../../contracts/input/vm-defaults.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import type { VmRequest } from '../../contracts/input/vm-request.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import type { CreateVmInput } from '../../contracts/vm-lifecycle.ts';
import { failureOf } from '../failure-of.ts';
import { controlSteps, hostSteps } from '../step-options.ts';

export interface ResolvedVm {
  readonly spec: VmSpec;
  readonly host: HostName;
  /** The VM existed before this request. */
  readonly isRepeat: boolean;
}

/** With `isSearch`, inspects every image, to learn whether this host has them all. */
async function inspectImages(
  { disks }: VmRequest, host: HostName, isSearch: boolean,
): Promise<(ImageFacts | null)[]> {
  const images = [];
  for (const { sourceImage: path, format, sizeBytes } of disks) {
    const isNeeded = path !== null && (isSearch || format === undefined || sizeBytes === undefined);
    images.push(isNeeded ? await hostSteps(host).inspectImage({ path }) : null);
  }
  return images;
}

/** Without a named host, takes the first fitting one that has the source images. */
export async function resolveSpec({ spec, host }: CreateVmInput): Promise<ResolvedVm> {
  const request = parseVmRequest(spec, 'spec');
  const plan = await controlSteps.planNewVm({ request, host: host ?? null });
  if (plan.kind === 'repeat') return { spec: plan.spec, host: plan.host, isRepeat: true };
  const refusals: string[] = [];
  for (const defaults of plan.hosts) {
    try {
      const images = await inspectImages(request, defaults.host, plan.hosts.length > 1);
      const complete = completeSpec(request, defaults, images);
      return { spec: complete, host: defaults.host, isRepeat: false };
    } catch (error) {
      const { code, detail } = failureOf(error);
      if (code !== 'vm/image-refused') throw error;
      refusals.push(`on ${defaults.host}, ${detail}`);
    }
  }
  throw new CodedError('vm/image-refused', refusals.join('; '));
}
