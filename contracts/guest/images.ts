/** How a core host gets the images that it lacks from other core hosts. */
import { isEdge } from '../edge/host.ts';
import type { HostName } from '../identity.ts';
import { isSilent } from '../limits.ts';
import type { HostFacts, VmSpec } from '../runner.ts';

/** Feature of a host that has `ImageActivities`. */
export const imageFetchFeature = 'image-fetch';

/** For each path, the host to fetch it from. */
export type ImageSources = Readonly<Record<string, HostName>>;

export interface SpecWithImages {
  readonly spec: VmSpec;
  readonly imageSources?: ImageSources;
}

export interface ImageActivities {
  /** Returns the paths in this host's image directories that name no file. */
  missingImages(input: { readonly paths: readonly string[] }): Promise<string[]>;
  /** Lets the host `to` fetch those of the paths that this host can send, and returns them. */
  offerImages(input: {
    readonly paths: readonly string[]; readonly to: HostName;
  }): Promise<string[]>;
}

export const imageHostsOf = (
  hosts: readonly { readonly facts: HostFacts; readonly silentForMs: number }[],
): HostName[] => hosts
  .filter((host) => host.facts.features.includes(imageFetchFeature)
    && !isEdge(host.facts) && !isSilent(host))
  .map(({ facts }) => facts.name as HostName);
