/** The clouds that an operator has added: one file each in `cloudDir`, without secrets. */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { cloudConfig } from '../../contracts/cloud/config.ts';
import type { CloudConfig } from '../../contracts/cloud/config.ts';
import { overlayPrices, priceTable, type CloudPrices } from '../../contracts/cloud/cost.ts';
import { isCloudName } from '../../contracts/cloud/places.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import { publicPrices } from '../../contracts/cloud/public-prices.ts';
import { CodedError } from '../../contracts/failures.ts';
import { readConfigFile } from '../../lib/input-file.ts';

export const cloudFile = (directory: string, cloud: CloudName): string =>
  join(directory, `${cloud.replace(':', '.')}.json`);

export const cloudNames = (directory: string): CloudName[] =>
  (existsSync(directory) ? readdirSync(directory) : []).filter((file) => file.endsWith('.json'))
    .map((file) => file.slice(0, -'.json'.length).replace('.', ':')).filter(isCloudName).toSorted();

/** Failures: cloud/unknown, input/invalid. */
export function readCloud(directory: string, cloud: CloudName): CloudConfig {
  const known = cloudNames(directory);
  if (!known.includes(cloud)) {
    throw new CodedError('cloud/unknown',
      `${cloud}; ${directory} has ${known.join(', ') || 'none'}`);
  }
  const path = cloudFile(directory, cloud);
  const config = readConfigFile({ path, schema: cloudConfig });
  if (`${config.provider}:${config.region}` === cloud) return config;
  throw new CodedError('input/invalid', `${path}: provider and region must match the file's name`);
}

/** The public prices of a cloud, overlaid with the operator's prices.yaml. */
export function readPrices(directory: string, cloud: CloudName): CloudPrices | null {
  const path = join(directory, 'prices.yaml');
  const own = existsSync(path) ? readConfigFile({ path, schema: priceTable }) : {};
  return overlayPrices(own[cloud], publicPrices[cloud]);
}
