/** Streams a URL to a host, which checks it like an upload. It ends when nobody asks any more. */
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ClientContext } from '../../../client/context.ts';
import type { ResultOf } from '../../../client/definition.ts';
import { lastReplyToUpload } from '../../../client/host-socket.ts';
import { changeImageOn, refuseTakenImage } from '../../../client/host-status/inventory.ts';
import { findHost } from '../../../client/hosts.ts';
import type { downloadImage } from '../../../client/operations/apply/apply.ts';
import { downloadFailure } from '../../../client/vm-import/images.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { openDownload } from '../../../lib/download.ts';

const answerAfterMs = 10_000;
const abandonedAfterMs = 120_000;

type Wanted = ReturnType<typeof downloadImage.read>;

async function transfer(
  context: ClientContext, { host, url, name, checksum }: Wanted, signal: AbortSignal,
  progress: { receivedBytes: number },
): Promise<void> {
  findHost(host, await (await context.backend.ledger()).listHosts());
  await refuseTakenImage(context, name);
  const body = await openDownload(new URL(url), signal);
  const sizeBytes = Number(body.headers['content-length']);
  if (!(sizeBytes > 0)) throw new Error('the server states no size; use `novacron image add`');
  const socket =
    await changeImageOn(context, host, { version: 1, op: 'upload', name, sizeBytes, checksum });
  signal.addEventListener('abort', () => socket.destroy());
  const replying = lastReplyToUpload(socket.resume());
  const broken: unknown = await pipeline(async function* () {
    for await (const chunk of body as AsyncIterable<Uint8Array>) {
      progress.receivedBytes += chunk.length;
      yield chunk;
    }
  }, socket, { end: false }).catch((error: unknown) => socket.destroy() && error);
  const reply = await replying;
  if (reply === null) throw broken ?? new CodedError('host/unreachable', `${host} has hung up`);
  if (!reply.ok) throw new CodedError(reply.failure.code, reply.failure.detail);
}

interface Download {
  readonly progress: { receivedBytes: number };
  readonly ending: Promise<void>;
  readonly idle: NodeJS.Timeout;
  readonly drop: () => void;
}

export class ImageDownloads {
  readonly #running = new Map<string, Download>();

  /** Starts or joins it. */
  async follow(context: ClientContext, wanted: Wanted): Promise<ResultOf<typeof downloadImage>> {
    const key = JSON.stringify(wanted);
    const { progress, ending, idle, drop } =
      this.#running.get(key) ?? this.#start(context, wanted, key);
    idle.refresh();
    const isDone = await Promise.race(
      [ending.then(() => true), sleep(answerAfterMs, false, { ref: false })],
    ).catch((error: unknown) => {
      drop();
      throw downloadFailure(new URL(wanted.url), error);
    });
    if (isDone) drop();
    return { state: isDone ? 'done' : 'running', ...progress };
  }

  close(): void {
    for (const { drop } of this.#running.values()) drop();
  }

  #start(context: ClientContext, wanted: Wanted, key: string): Download {
    const [stop, progress] = [new AbortController(), { receivedBytes: 0 }];
    const drop = (): void => {
      if (stop.signal.aborted) return;
      clearTimeout(idle);
      stop.abort();
      this.#running.delete(key);
    };
    const idle = setTimeout(drop, abandonedAfterMs);
    const ending = transfer(context, wanted, stop.signal, progress);
    // Just long enough for a request that is on its way, since the image may be deleted again.
    ending.then(() => setTimeout(drop, answerAfterMs).unref(), () => undefined);
    return this.#running.set(key, { progress, ending, idle, drop }).get(key)!;
  }
}
