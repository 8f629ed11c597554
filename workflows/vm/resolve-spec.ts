/** The first step of `createVm`: checks the spec, chooses the host and fills in the defaults. */
import { CodedError } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import { completeSpec } from '../../contracts/input/vm-defaults.ts';
import type { HostDefaults, ImageFacts } from '../../contracts/input/vm-defaults.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import type { VmRequest } from '../../contracts/input/vm-request.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import type { CreateVmInput, NewVmPlan } from '../../contracts/vm-lifecycle.ts';
import { failureOf } from '../failure-of.ts';
import { controlSteps, hostSteps } from '../step-options.ts';

export interface ResolvedVm {
  readonly spec: VmSpec;
  readonly host: HostName;
  /** The VM existed before this request. */
  readonly isRepeat: boolean;
  /** See `NewVmPlan`. */
  readonly bursts?: boolean;
  /** The core host from which an edge host fetches the images that it lacks. */
  readonly imageHost?: HostName;
}

/** With `isSearch`, inspects every image, to learn whether this host has them all. */
export async function inspectImages(
  { disks }: VmRequest, host: HostName, isSearch: boolean,
): Promise<(ImageFacts | null)[]> {
  const images = [];
  for (const { sourceImage: path, format, sizeBytes } of disks) {
    const isNeeded = path !== null && (isSearch || format === undefined || sizeBytes === undefined);
    images.push(isNeeded ? await hostSteps(host).inspectImage({ path }) : null);
  }
  return images;
}

/** An edge host may lack the images, or be away: then a core host that has them describes them. */
async function resolveForEdge(
  request: VmRequest, defaults: HostDefaults,
  { isAbsent, imageHosts }: NonNullable<Extract<NewVmPlan, { kind: 'new' }>['edge']>,
): Promise<ResolvedVm> {
  const { host } = defaults;
  const refusals = isAbsent ? [`${host} is absent`] : [];
  for (const source of isAbsent ? imageHosts : [host, ...imageHosts]) {
    try {
      const spec = completeSpec(request, defaults, await inspectImages(request, source, true));
      const imageHost = source === host ? imageHosts[0] : source;
      return { spec, host, isRepeat: false, ...(imageHost && { imageHost }) };
    } catch (error) {
      const { code, detail } = failureOf(error);
      if (code !== 'vm/image-refused' && code !== 'host/unreachable') throw error;
      refusals.push(`on ${source}, ${detail}`);
    }
  }
  if (isAbsent && request.disks.every(({ sourceImage, format, sizeBytes }) =>
    sourceImage === null || (format !== undefined && sizeBytes !== undefined))) {
    return { spec: completeSpec(request, defaults, []), host, isRepeat: false };
  }
  throw new CodedError('vm/image-refused', refusals.join('; '));
}

/** Without a named host, takes the first fitting one that has the source images. */
export async function resolveSpec({ spec, host }: CreateVmInput): Promise<ResolvedVm> {
  const request = parseVmRequest(spec, 'spec');
  const plan = await controlSteps.planNewVm({ request, host: host ?? null });
  if (plan.kind === 'repeat') return { spec: plan.spec, host: plan.host, isRepeat: true };
  if (plan.edge && plan.hosts[0]) return resolveForEdge(request, plan.hosts[0], plan.edge);
  const refusals: string[] = [];
  for (const defaults of plan.hosts) {
    try {
      const images = await inspectImages(request, defaults.host, plan.hosts.length > 1);
      const complete = completeSpec(request, defaults, images);
      return { spec: complete, host: defaults.host, isRepeat: false, bursts: plan.bursts === true };
    } catch (error) {
      const { code, detail } = failureOf(error);
      if (code !== 'vm/image-refused') throw error;
      refusals.push(`on ${defaults.host}, ${detail}`);
    }
  }
  throw new CodedError('vm/image-refused', refusals.join('; '));
}
