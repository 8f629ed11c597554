/**
 * Locates the source images of a VM's disks on this host: at the path in its spec, else in the
 * regional cache. The engine works out which of their blocks need not be sent.
 */
import { localDisks } from '../../../contracts/runner.ts';
import type { DiskSpec, VmSpec } from '../../../contracts/runner.ts';
import { copyGuarded, withSource } from '../../hypervisor/disk/source-image.ts';
import type { RegionalCache } from './regional-cache.ts';

/** The host's base image settings. */
export interface BaseImagesOptions {
  readonly isOn: boolean;
  readonly imageDirectories: readonly string[];
  readonly cache: RegionalCache | null;
}

export class BaseImages {
  readonly #options: BaseImagesOptions;

  constructor(options: BaseImagesOptions) {
    this.#options = options;
  }

  get cache(): RegionalCache | null { return this.#options.cache; }

  /** Whether a target might have a base image of this VM. */
  mayHelp(spec: Pick<VmSpec, 'disks'>): boolean {
    return this.#options.isOn && localDisks(spec).some(({ sourceImage }) => sourceImage !== null);
  }

  /** Returns a file or null for each disk, and offers local ones to the cache. Never fails. */
  find(
    spec: Pick<VmSpec, 'disks'>, disks: readonly Pick<DiskSpec, 'name'>[],
  ): Promise<readonly (string | null)[]> {
    return Promise.all(disks.map(({ name }) =>
      this.#findOne(spec.disks.find((disk) => disk.name === name)?.sourceImage ?? null)));
  }

  async #findOne(sourcePath: string | null): Promise<string | null> {
    const { isOn, imageDirectories, cache } = this.#options;
    if (!isOn || sourcePath === null) return null;
    const source = { sourcePath, bytesMax: Infinity };
    const own = await withSource(source, imageDirectories, (file) => file.stat()).catch(() => null);
    if (own === null) return await cache?.find(sourcePath) ?? null;
    // -1 leaves the copy to this process.
    cache?.offer(sourcePath, own.blocks * 512, (path) =>
      copyGuarded({ ...source, path }, { imageDirectories, uid: -1, gid: -1 }));
    return sourcePath;
  }
}
