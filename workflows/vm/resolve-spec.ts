/** The first step of `createVm`: checks the spec, chooses the host and fills in the defaults. */
import { imagePathsOf } from '../../contracts/edge/host.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { ImageSources } from '../../contracts/guest/images.ts';
import type { HostName } from '../../contracts/identity.ts';
import { completeSpec } from '../../contracts/input/vm-defaults.ts';
import type { HostDefaults, ImageFacts } from '../../contracts/input/vm-defaults.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import type { VmRequest } from '../../contracts/input/vm-request.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import type { CreateVmInput, NewVmPlan } from '../../contracts/vm-lifecycle.ts';
import { failureOf } from '../failure-of.ts';
import { controlSteps, hostSteps } from '../step-options.ts';
import { findImages } from './find-images.ts';

export interface ResolvedVm {
  readonly spec: VmSpec;
  readonly host: HostName;
  /** The VM existed before this request. */
  readonly isRepeat: boolean;
  /** See `NewVmPlan`. */
  readonly bursts?: boolean;
  /** The core host from which an edge host fetches the images that it lacks. */
  readonly imageHost?: HostName;
  /** Where a core host fetches them. */
  readonly imageSources?: ImageSources;
}

/** With `isSearch`, inspects every image, to learn whether this host has them all. */
export async function inspectImages(
  { disks }: VmRequest, host: HostName, isSearch: boolean, sources: ImageSources = {},
): Promise<(ImageFacts | null)[]> {
  const images = [];
  for (const { sourceImage: path, format, sizeBytes } of disks) {
    const isNeeded = path !== null && (isSearch || format === undefined || sizeBytes === undefined);
    images.push(isNeeded ? await hostSteps(sources[path] ?? host).inspectImage({ path }) : null);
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

/** Takes the best host if it has or can fetch the images, else the next one that has them. */
export async function resolveSpec({ spec, host }: CreateVmInput): Promise<ResolvedVm> {
  const request = parseVmRequest(spec, 'spec');
  const plan = await controlSteps.planNewVm({ request, host: host ?? null });
  if (plan.kind === 'repeat') return { spec: plan.spec, host: plan.host, isRepeat: true };
  if (plan.edge && plan.hosts[0]) return resolveForEdge(request, plan.hosts[0], plan.edge);
  const refusals: string[] = [];
  for (const defaults of plan.hosts) {
    const imageSources = defaults !== plan.hosts[0] ? {}
      : await findImages(imagePathsOf(request), defaults.host, plan.imageHosts);
    try {
      const images =
        await inspectImages(request, defaults.host, plan.hosts.length > 1, imageSources);
      return {
        spec: completeSpec(request, defaults, images), host: defaults.host, isRepeat: false,
        bursts: plan.bursts === true, imageSources,
      };
    } catch (error) {
      const { code, detail } = failureOf(error);
      if (code !== 'vm/image-refused') throw error;
      refusals.push(`on ${defaults.host}, ${detail}`);
    }
  }
  throw new CodedError('vm/image-refused', refusals.join('; '));
}
