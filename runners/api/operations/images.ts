/** Images, through the hosts' runners. `novacron image` works on its own machine's files. */
import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import { changeImageOn, readImages } from '../../../client/host-status/inventory.ts';
import { text } from '../../../contracts/api/requests.ts';
import { change } from '../../../contracts/api/resources.ts';
import { hostImages, imageUpload } from '../../../contracts/status/inventory.ts';
import { httpOperation, type Operation } from '../operation.ts';

export const imageOperations: readonly Operation[] = [
  httpOperation({
    id: 'listImages', route: 'GET /v1/images', access: 'read', resource: 'cluster',
    summary: 'List the disk and ISO images of the hosts', cli: ['image list'],
    output: hostImages, run: readImages,
  }),
  httpOperation({
    id: 'openUpload', route: 'POST /v1/hosts/{host}/images', access: 'operate', resource: 'cluster',
    summary: 'Upload an image: send it on a WebSocket to /v1/console?ticket=… within 10 s',
    cli: ['image add'], input: imageUpload.shape, output: z.object({ ticket: z.string() }),
    run: async (call, { host, ...image }) => {
      const stream = await changeImageOn(call, host, { version: 1, op: 'upload', ...image });
      const { consoles, identities } = call.services;
      const verify = () => identities.ofRequest(call.http);
      return { ticket: consoles.issueTicket({ name: randomUUID(), stream, verify }) };
    },
  }),
  httpOperation({
    id: 'deleteImage', route: 'DELETE /v1/hosts/{host}/images', access: 'operate',
    resource: 'cluster', summary: 'Delete an image of a host; VMs keep their disks',
    cli: ['image delete'], input: { path: text }, output: change,
    run: async (call, { host, path }) => {
      (await changeImageOn(call, host, { version: 1, op: 'delete-image', path })).destroy();
      return { changed: true };
    },
  }),
];
