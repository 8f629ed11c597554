/** Finds other hosts that have the images which a VM's host lacks. */
import type { ImageSources } from '../../contracts/guest/images.ts';
import type { HostName } from '../../contracts/identity.ts';
import type { VmRequest } from '../../contracts/input/vm-request.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { failureOf } from '../failure-of.ts';
import { hostSteps } from '../step-options.ts';

const askedAtOnce = 16;

/** The images of the disks that an edit adds. */
export const addedImages = (before: VmSpec, after: VmRequest): string[] => after.disks
  .filter(({ name }) => !before.disks.some((one) => one.name === name))
  .flatMap(({ sourceImage }) => sourceImage ?? []);

/** Leaves out an image that no host offers, so that the step that needs it names the cause. */
export async function findImages(
  paths: readonly string[], to: HostName, imageHosts: readonly HostName[] = [],
): Promise<ImageSources> {
  const others = imageHosts.filter((host) => host !== to);
  if (paths.length === 0 || others.length === 0 || !imageHosts.includes(to)) return {};
  const sources: Record<string, HostName> = {};
  let missing = await hostSteps(to).missingImages({ paths });
  while (missing.length > 0 && others.length > 0) {
    const offers = await Promise.all(others.splice(0, askedAtOnce).map((host) =>
      hostSteps(host).offerImages({ paths: missing, to }).then(
        (offered) => offered.map((path) => [path, host] as const),
        (error: unknown) => {
          if (failureOf(error).code !== 'host/unreachable') throw error;
          return [];
        })));
    for (const [path, host] of offers.flat()) sources[path] ??= host;
    missing = missing.filter((path) => sources[path] === undefined);
  }
  return sources;
}
