/** The images that workflows have told this host to serve to others. A restart forgets them. */
import { existsSync } from 'node:fs';
import type { ImageActivities } from '../../../contracts/guest/images.ts';
import type { HostName } from '../../../contracts/identity.ts';
import { inspectImage, requireImagePath } from '../../hypervisor/disk/source-image.ts';

export class ImageOffers {
  readonly #directories: readonly string[];
  readonly #offered = new Set<string>();

  constructor(imageDirectories: readonly string[]) {
    this.#directories = imageDirectories;
  }

  has(path: string, to: HostName): boolean {
    return this.#offered.has(`${to} ${path}`);
  }

  #isMissing(path: string): boolean {
    try {
      return !existsSync(requireImagePath(path, this.#directories));
    } catch {
      return false;
    }
  }

  async #offer(path: string, to: HostName): Promise<string[]> {
    const image = await inspectImage(path, this.#directories).catch(() => null);
    // A VMDK descriptor is of no use without its other files.
    if (image === null || image.extents !== undefined) return [];
    this.#offered.add(`${to} ${path}`);
    return [path];
  }

  activities(): ImageActivities {
    return {
      missingImages: async ({ paths }) => paths.filter((path) => this.#isMissing(path)),
      offerImages: async ({ paths, to }) =>
        (await Promise.all(paths.map((path) => this.#offer(path, to)))).flat(),
    };
  }
}
