/** The worker's clouds and prices. Their files are read at each use, so changes need no restart. */
import { readCloud, readPrices } from '../../client/cloud/cloud-files.ts';
import { openCloud } from '../../cloud-adapters/index.ts';
import type { CloudAdapter } from '../../contracts/cloud/adapter.ts';
import type { CloudConfig } from '../../contracts/cloud/config.ts';
import type { CloudPrices } from '../../contracts/cloud/cost.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';

export class Accounts {
  readonly #directory: string;
  /** By their settings. Steps share an adapter, and with it its rate limits. */
  readonly #adapters = new Map<string, Promise<CloudAdapter>>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  config(cloud: CloudName): CloudConfig {
    return readCloud(this.#directory, cloud);
  }

  async adapter(cloud: CloudName, signal: AbortSignal): Promise<CloudAdapter> {
    const config = this.config(cloud);
    const key = JSON.stringify(config);
    const adapter = this.#adapters.get(key) ?? openCloud(config);
    this.#adapters.set(key, adapter);
    try {
      return (await adapter).withSignal(signal);
    } catch (error) {
      this.#adapters.delete(key);
      throw error;
    }
  }

  prices(cloud: CloudName): CloudPrices | null {
    return readPrices(this.#directory, cloud);
  }
}
