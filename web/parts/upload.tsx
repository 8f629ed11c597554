/** Uploads an image through the API server to a host's runner. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { kib, mib } from '../../contracts/units.ts';
import { ApiError, endedMs, refresh, url } from '../api.ts';
import { sizeText } from '../format.ts';
import { call, useMay, useRead } from '../operations.ts';
import type { Failure } from '../resources.ts';
import { Choice, Close, Dialog, Field, useStayOpen, useSubmit } from './actions.tsx';
import { Meter } from './charts.tsx';
import { Problem } from './layout.tsx';

/** The server's limit for a message, and how far the browser runs ahead of the host. */
const [messageBytes, aheadBytes] = [64 * kib, 8 * mib];

type Reply = { receivedBytes: number } | { ok: true } | { ok: false; failure: Failure };

/** The lines that the runner sends, until the socket closes. */
function repliesOn(socket: WebSocket): ReadableStreamDefaultReader<Reply> {
  const decoder = new TextDecoder();
  let rest = '';
  socket.binaryType = 'arraybuffer';
  return new ReadableStream<Reply>({ start(replies) {
    socket.addEventListener('open', () => replies.enqueue({ receivedBytes: 0 }));
    socket.addEventListener('close', () => replies.close());
    socket.addEventListener('message', ({ data }) => {
      const lines = (rest + decoder.decode(data as ArrayBuffer, { stream: true })).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) replies.enqueue(JSON.parse(line) as Reply);
    });
  } }).getReader();
}

async function send(file: File, socket: WebSocket, onProgress: (bytes: number) => void) {
  const replies = repliesOn(socket);
  for (let sentBytes = 0; ;) {
    const { value: reply } = await replies.read();
    if (reply === undefined) throw new Error('The connection was lost. Upload the file again');
    if ('failure' in reply) throw new ApiError(reply.failure);
    if ('ok' in reply) return;
    onProgress(reply.receivedBytes);
    const part = await file.slice(sentBytes, reply.receivedBytes + aheadBytes).arrayBuffer();
    for (let at = 0; at < part.byteLength; at += messageBytes) {
      socket.send(part.slice(at, at + messageBytes));
    }
    sentBytes += part.byteLength;
  }
}

interface Props {
  readonly onDone?: ((name: string) => void) | undefined;
}

function UploadForm({ onDone }: Props) {
  const hosts = useRead('listHosts', {}, endedMs).data
    ?.filter(({ silent, facts }) => !silent && !facts.features.includes('edge')) ?? [];
  const [[file, setFile], [bytes, setBytes]] = [useState<File>(), useState(0)];
  const [form, socket] = [useRef<HTMLFormElement>(null), useRef<WebSocket>(null)];
  useEffect(() => () => socket.current?.close(), []);
  const ownName = file?.name.replaceAll(/[^\w.-]+/g, '-').replace(/^\W+/, '') ?? '';
  const { isBusy, failure, onSubmit } = useSubmit(async ({ name = ownName, host, checksum }) => {
    if (!file?.size) throw new Error('The file is empty');
    setBytes(0);
    const input = { host: host!, name, checksum, sizeBytes: file.size };
    const { ticket } = await call('uploadImage', input);
    if (form.current === null) return;
    socket.current = new WebSocket(url`v1/console?ticket=${ticket}`);
    await send(file, socket.current, setBytes).finally(() => socket.current?.close());
    refresh();
    onDone?.(name);
    form.current?.closest('dialog')?.close();
  });
  useStayOpen(isBusy);
  return (
    <form ref={form} onSubmit={onSubmit}>
      <label>
        ISO or disk image
        <input type="file" required disabled={isBusy}
          onChange={({ currentTarget }) => setFile(currentTarget.files?.[0])} />
      </label>
      <Field label="Name" name="name" hint={ownName} />
      <Choice label="Store on" name="host" of={hosts.map(({ host }) => host)} />
      <Field label="Checksum" name="checksum" help="Optional: its SHA-256 or SHA-512" />
      {isBusy && file && (
        <div class="field">
          <Meter label="Upload" value={bytes} max={file.size} />
          <small>
            {bytes < file.size ? `${sizeText(bytes)} of ${sizeText(file.size)}` : 'Checking it…'}
          </small>
        </div>
      )}
      <Problem failure={failure} />
      <div class="actions">
        <Close>{isBusy ? 'Cancel upload' : 'Close'}</Close>
        <button class="primary" aria-busy={isBusy}>Upload</button>
      </div>
    </form>
  );
}

export function UploadAction({ kind, onDone }: Props & { kind?: 'primary' }) {
  const [isOpen, setOpen] = useState(false);
  return useMay()('uploadImage') && (
    <>
      <button class={kind} aria-haspopup="dialog" onClick={() => setOpen(true)}>Upload…</button>
      {isOpen && (
        <Dialog title="Upload an image" onClose={() => setOpen(false)}>
          <UploadForm onDone={onDone} />
        </Dialog>
      )}
    </>
  );
}
