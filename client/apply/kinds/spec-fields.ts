/** The fields of a spec in the documents of VMs and templates. */
import { basename } from 'node:path';
import { z } from 'zod';
import { imagePathsOf } from '../../../contracts/edge/host.ts';
import { fieldsWithImages, imagePath } from '../../../contracts/input/vm-request.ts';
import type { vmRequest, VmRequest } from '../../../contracts/input/vm-request.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import { imageUpload } from '../../../contracts/status/inventory.ts';
import { sizeText } from '../../../contracts/units.ts';
import { readImages } from '../../host-status/inventory.ts';
import type { Cluster } from '../cluster.ts';
import { byName, mapTexts, plain, without, withTimeUnits, type Group } from '../values.ts';

export type WrittenSpec = z.output<typeof vmRequest.in>;

/** With units, and without the defaults that never vary. */
export function specFields(spec: VmRequest | VmSpec): Group {
  const { project, vcpuCount, memoryBytes, disks, boot, failover, health } = spec;
  const rest = Object.entries(without(spec, 'version', 'name', 'memoryBytes'))
    .sort(([a], [b]) => (a < b ? -1 : 1));
  return plain({
    project, vcpuCount, memory: sizeText(memoryBytes), ...Object.fromEntries(rest),
    disks: disks.map(({ name, sizeBytes, sourceImage, volume, ...disk }) => ({
      name, size: sizeBytes && sizeText(sizeBytes), sourceImage: sourceImage ?? undefined,
      volume: volume === 'local' ? undefined : volume, ...disk,
    })),
    boot: without(boot, 'kind'), failover: failover === 'none' ? undefined : failover,
    health: health && withTimeUnits(health),
  });
}

export const imageFields = fieldsWithImages(z.union(
  [imagePath, imageUpload.shape.name.transform((name) => byName + name)],
  'the name of an image, or its absolute path, e.g. /var/lib/novacron/images/debian.qcow2'));

const namedImages = ({ image, disks = [], boot }: WrittenSpec): string[] =>
  [image ?? [], imagePathsOf({ disks, boot })].flat().filter((path) => path.startsWith(byName))
    .map((path) => basename(path));

/** Prefers the paths that the object has. An image that is yet to come keeps its placeholder. */
export async function withImagePaths<Value extends WrittenSpec>(
  value: Value, old: VmRequest | VmSpec | undefined, cluster: Cluster,
): Promise<Value> {
  const paths = new Map<string, string | undefined>();
  for (const name of namedImages(value)) {
    paths.set(byName + name, (old && imagePathsOf(old))?.find((path) => basename(path) === name)
      ?? (await cluster.once('images', () => readImages(cluster))).images
        .find((one) => one.name === name)?.path);
  }
  return paths.size === 0 ? value : mapTexts(value, (text) => paths.get(text) ?? text) as Value;
}

export const usedBySpec = (value: WrittenSpec): string[] => [
  ...namedImages(value).map((name) => `Image/${name}`),
  ...(value.firewall?.ruleSets ?? []).map((name) => `RuleSet/${name}`),
];
