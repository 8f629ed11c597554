/** `kind: Image`. One core host gets it, and the others fetch it from there when they need it. */
import { z } from 'zod';
import { hidden } from '../../../contracts/api/audit.ts';
import { hostName } from '../../../contracts/api/requests.ts';
import { imagePathsOf } from '../../../contracts/edge/host.ts';
import { imageHostsOf } from '../../../contracts/guest/images.ts';
import { fromText } from '../../../contracts/input/fields.ts';
import { addProblem } from '../../../contracts/input/problems.ts';
import { imageUpload, imageUrl, type HostImages } from '../../../contracts/status/inventory.ts';
import { readImages } from '../../host-status/inventory.ts';
import { anyField, defineKind, documentOf, held, type Found } from '../kind.ts';

export const checksumField = z.preprocess(
  fromText((text) => text.toLowerCase().replace(/^sha(256|512):/, '')),
  imageUpload.shape.checksum).optional();

const schema = documentOf('Image', imageUpload.shape.name, {
  url: z.union([imageUrl, z.literal(hidden)], 'an http or https URL').optional()
    .describe('Without it, a host must have the image already'),
  checksum: checksumField,
  host: hostName.optional().describe('The host that gets it first'),
}).superRefine(({ url, checksum }, context) => {
  if (url === undefined || checksum !== undefined) return;
  addProblem(context, ['checksum'], "missing: a URL needs the image's SHA-256 or SHA-512");
});

interface FoundImage extends Found {
  readonly copies: HostImages['images'];
}

export const imageKind = defineKind<z.infer<typeof schema>, FoundImage>({
  kind: 'Image', schema, rights: { read: 'listImages', write: 'deleteImage' },
  changedBy: { deleteImage: anyField },
  observe: async (cluster) => {
    const { images, notes } = await readImages(cluster);
    cluster.warn?.(notes.map((note) => `images may be missing: ${note}`));
    const byName = Map.groupBy(images, ({ name }) => name);
    return new Map([...byName].map(([name, copies]) => {
      // Hosts do not keep an image's origin.
      const { url, checksum } = cluster.applied.get(`Image/${name}`)?.document ?? {};
      return [name, { copies, fields: { url, checksum: checksumField.parse(checksum) } }];
    }));
  },
  plan: ({ name, value: { url, checksum, ...value } }, found, { hosts }) => {
    if (found !== undefined) {
      const from = found.fields['checksum'] ?? checksum;
      return from === (checksum ?? from) ? { differences: [], steps: [] } : held('blocked',
        'an image never changes; give the new one another name',
        [{ field: 'checksum', from, to: checksum }]);
    }
    if (url === undefined) {
      return held('blocked', 'no host has it; write url and checksum, or run `novacron image add`');
    }
    const host = value.host ?? imageHostsOf([...hosts.values()]).sort()[0];
    if (host === undefined) return held('blocked', 'no core host answers');
    const input = { host, name, url, checksum };
    return { differences: [], steps: [{ operation: 'downloadImage', input }] };
  },
  keep: async ({ copies }, { templates }, changes) => {
    const going = changes.filter(({ kind, action }) => kind === 'Template' && action === 'delete');
    const user = [...(await templates()).values()].find((spec) =>
      copies.some(({ path }) => imagePathsOf(spec).includes(path))
      && !going.some(({ name }) => name === spec.name));
    return user && { state: 'blocked', reason: `the template ${user.name} still uses it` };
  },
  remove: (_, { copies }) =>
    copies.map(({ host, path }) => ({ operation: 'deleteImage', input: { host, path } })),
});
