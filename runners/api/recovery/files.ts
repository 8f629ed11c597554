/** The files in a recovery point. They may hold any secret of the VM, so only admins get them. */
import { locatePoint } from '../../../client/recovery/files.ts';
import { auditedInput } from '../../../contracts/api/audit.ts';
import { pointFolder } from '../../../contracts/api/points.ts';
import { text } from '../../../contracts/api/requests.ts';
import { CodedError, failures } from '../../../contracts/failures.ts';
import { parsePointText } from '../../../contracts/recovery/restore.ts';
import type { GuestFile } from '../../../lib/guest-files/entries.ts';
import { requireLibguestfs } from '../../../lib/guest-files/helper-guest.ts';
import { parseGuestPath } from '../../../lib/guest-files/names.ts';
import { httpOperation, type Call, type Operation } from '../operation.ts';

const head = {
  access: 'administer', resource: 'points',
  input: {
    point: text.refine((id) => parsePointText(id) !== null, 'a point\'s id, BRANCH/SEQUENCE')
      .describe('`BRANCH/SEQUENCE`'),
    path: text.default('/'), from: text.optional().describe('Default: the VM\'s repository'),
    volume: text.optional().describe('Default: all volumes, as the VM mounts them'),
  },
} as const;

type Input = Record<'vm' | 'point' | 'path', string> & Partial<Record<'from' | 'volume', string>>;

async function find(call: Call, { vm, point, path, from, volume }: Input) {
  const place = { ...parseGuestPath(path), volume };
  requireLibguestfs();
  return { place, source: await locatePoint(call, vm, point, { from }) };
}

/** Always an attachment, so that a guest's HTML never runs in the page's origin. */
function headersOf({ name, type, sizeBytes }: GuestFile, vm: string): Record<string, string> {
  const encoded = Buffer.from(type === 'folder' ? `${name || vm}.tar` : name)
    .toString('hex').replace(/../g, '%$&');
  return {
    'content-type': 'application/octet-stream',
    'content-disposition': `attachment; filename*=UTF-8''${encoded}`,
    ...type === 'file' && { 'content-length': String(sizeBytes) },
  };
}

async function download(call: Call, input: Input): Promise<Response> {
  const { services: { audit, limits, log, openPoints }, principal, http } = call;
  const { source, place } = await find(call, input);
  // A browser saves only a GET as a stream, and those leave no record by themselves.
  const record = {
    via: 'api', actor: principal.name, address: limits.proxies.addressOf(http),
    action: 'downloadFile', input: auditedInput(input),
  } as const;
  await audit.append({ ...record, outcome: 'accepted' });
  const { promise, resolve, reject } = Promise.withResolvers<Response>();
  const send = async () => openPoints.open(source).send(place, (file) => {
    const { readable, writable } = new TransformStream<Buffer, Buffer>();
    resolve(new Response(readable, { headers: headersOf(file, input.vm) }));
    return writable;
  });
  // A browser shows no cause, so the log does. Any other error is the caller's leaving.
  send().catch(async (error: unknown) => {
    reject(error);
    if (!(error instanceof CodedError)) return;
    // The cause names the guest's files, and only admins see a record's input.
    await audit.appendSoon({
      ...record, outcome: 'failed', code: error.code, detail: failures[error.code].message,
      input: auditedInput({ ...input, cause: error.detail }),
    });
  }).catch((error: unknown) => log.error({ err: error }, 'audit failed'));
  return promise;
}

export const fileOperations: readonly Operation[] = [
  httpOperation({
    id: 'listFiles', route: 'GET /v1/vms/{vm}/files', ...head, cli: ['files ls'],
    summary: 'List a folder of a recovery point', output: pointFolder,
    run: async (call, input) => {
      const { source, place } = await find(call, input);
      const listing = await call.services.openPoints.list(source, place) ?? undefined;
      return { capturedAtMs: source.point.capturedAtMs, listing };
    },
  }),
  httpOperation({
    id: 'downloadFile', route: 'GET /v1/vms/{vm}/files/content', ...head, cli: ['files get'],
    summary: 'Download a file of a recovery point, or a folder as a tar archive',
    output: 'application/octet-stream', run: download,
  }),
];
