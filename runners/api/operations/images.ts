/** An upload, which the server passes on to a host's runner. */
import { randomUUID } from 'node:crypto';
import type { Socket } from 'node:net';
import { z } from 'zod';
import { lastReplyToUpload } from '../../../client/host-socket.ts';
import { changeImageOn, refuseTakenImage } from '../../../client/host-status/inventory.ts';
import { auditedFailure } from '../../../contracts/api/audit.ts';
import { imageUpload } from '../../../contracts/status/inventory.ts';
import { httpOperation, type LateEnd } from '../operation.ts';

async function endOf(stream: Socket, host: string): Promise<LateEnd> {
  const reply = await lastReplyToUpload(stream);
  if (reply?.ok) return { outcome: 'succeeded' };
  if (reply) return { outcome: 'failed', ...auditedFailure(reply.failure) };
  const when = `before ${host} confirmed the image`;
  return stream.readableEnded || stream.errored
    ? { outcome: 'failed', code: 'host/unreachable', detail: `the connection ended ${when}` }
    : { outcome: 'cancelled', detail: `the sender left ${when}` };
}

export const uploadImage = httpOperation({
  id: 'uploadImage', route: 'POST /v1/hosts/{host}/images', access: 'operate', resource: 'cluster',
  summary: 'Upload an image: send it on a WebSocket to /v1/console?ticket=… within 10 s',
  cli: ['image add'], input: imageUpload.shape, output: z.object({ ticket: z.string() }),
  run: async (call, { host, ...image }) => {
    await refuseTakenImage(call, image.name);
    const stream = await changeImageOn(call, host, { version: 1, op: 'upload', ...image });
    call.trail.endLater(endOf(stream, host));
    const { consoles, identities } = call.services;
    const verify = () => identities.ofRequest(call.http);
    return { ticket: consoles.issueTicket({ name: randomUUID(), stream, verify }) };
  },
});
