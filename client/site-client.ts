/**
 * Client of this site's replica in the site group: one connection with pipelined requests. The
 * client ends with its connection; `connectSite` reopens it.
 */
import type { TLSSocket } from 'node:tls';
import { CodedError } from '../contracts/failures.ts';
import type { SiteName } from '../contracts/identity.ts';
import type { SiteGroupView } from '../contracts/sites/group.ts';
import type {
  SiteEvent, SiteSwitchover, SiteLapse, SiteOutcome, SiteVerdict,
} from '../contracts/sites/ownership.ts';
import { FrameDecoder, encodeFrame } from '../lib/rpc/frames.ts';
import { errorOf } from '../lib/rpc/ledger-wire.ts';
import type { RevocationList } from '../lib/pki/revocation.ts';
import type { SiteClientMessage } from '../lib/rpc/site-wire.ts';
import { siteServerMessage, siteWireVersion } from '../lib/rpc/site-wire.ts';
import { connectTls } from '../lib/pki/tls.ts';
import type { TlsMaterial } from '../lib/pki/tls.ts';

const connectTimeoutMs = 3_000;
/** The replica times out after ten seconds, so a longer silence means that it is gone. */
const requestTimeoutMsDefault = 11_000;
/** The group's limit of open requests per site; more would queue there and time out. */
const inFlightMax = 8;

export interface SiteConnection {
  /** The site's machines. Only the active replica listens. */
  readonly places: readonly { readonly address: string; readonly port: number }[];
  readonly tls: TlsMaterial;
  readonly revoked: RevocationList;
  readonly requestTimeoutMs?: number;
}

export interface SiteClient {
  /**
   * Submits an event and returns the group's verdict, with `outcome` as its proof. Throws
   * `ownership/unreachable` without a reply; the event may still have happened, which `read` shows.
   */
  ask(event: SiteEvent): Promise<{ readonly verdict: SiteVerdict; readonly outcome: SiteOutcome }>;
  /** This site's signed statement that its VM is paused for another site: evidence for a commit. */
  quiesced(handOver: SiteSwitchover): Promise<string>;
  /** The evidence for a failover of VMs of that site; null while its lease may last. */
  lapse(site: SiteName): Promise<SiteLapse | null>;
  /** The group as this site sees it. */
  look(): Promise<SiteGroupView>;
  close(): void;
}

type Request = SiteClientMessage extends infer M
  ? M extends unknown ? Omit<M, 'version' | 'id'> : never : never;

/** Connects to the site's active replica. Throws `ownership/unreachable` if there is none. */
export async function openSite(
  { places, tls, revoked, requestTimeoutMs = requestTimeoutMsDefault }: SiteConnection,
): Promise<SiteClient> {
  let problem: unknown = null;
  for (const { address, port } of places) {
    try {
      const socket = await connectTls({
        host: address, port, material: tls, revoked, timeoutMs: connectTimeoutMs,
        expected: [{ role: 'site' }],
      });
      return clientOn(socket, requestTimeoutMs);
    } catch (error) {
      problem = error;
    }
  }
  throw new CodedError('ownership/unreachable',
    `no replica of this site is reachable: ${(problem as Error | null)?.message}`, problem);
}

/** Like `openSite`, but connects on first use and again after each lost connection. */
export function connectSite(connection: SiteConnection): SiteClient {
  let opened: Promise<SiteClient> | null = null;
  let isClosed = false;
  const by = async <T>(act: (client: SiteClient) => Promise<T>): Promise<T> => {
    if (isClosed) throw lost();
    const opening = opened ??= openSite(connection);
    try {
      const client = await opening;
      if (isClosed) client.close();
      return await act(client);
    } catch (error) {
      // Refusals come with other codes, on a connection that is good.
      if (opened === opening && error instanceof CodedError
        && error.code === 'ownership/unreachable') {
        opened = null;
        opening.then((client) => client.close(), () => undefined);
      }
      throw error;
    }
  };
  return {
    ask: (event) => by((client) => client.ask(event)),
    quiesced: (handOver) => by((client) => client.quiesced(handOver)),
    lapse: (site) => by((client) => client.lapse(site)),
    look: () => by((client) => client.look()),
    close: () => {
      isClosed = true;
      opened?.then((client) => client.close(), () => undefined);
    },
  };
}

function clientOn(socket: TLSSocket, requestTimeoutMs: number): SiteClient {
  const pending = new Map<number, PromiseWithResolvers<unknown>>();
  const decoder = new FrameDecoder();
  let nextId = 0;
  socket.setNoDelay(true);
  socket.on('data', (chunk: Buffer) => {
    try {
      for (const value of decoder.push(chunk)) {
        const message = siteServerMessage.parse(value);
        const one = pending.get(message.id);
        pending.delete(message.id);
        if ('error' in message) one?.reject(errorOf(message.error));
        else one?.resolve(message.answer);
      }
    } catch (error) {
      socket.destroy(error as Error);
    }
  });
  socket.once('close', () => {
    for (const { reject } of pending.values()) reject(lost());
    pending.clear();
  });
  const send = (request: Request): Promise<unknown> => {
    if (socket.destroyed) return Promise.reject(lost());
    const answered = Promise.withResolvers<unknown>();
    pending.set(nextId, answered);
    socket.write(encodeFrame({ version: siteWireVersion, id: nextId, ...request }));
    nextId += 1;
    const timer = setTimeout(() => socket.destroy(), requestTimeoutMs);
    return answered.promise.finally(() => clearTimeout(timer));
  };
  let inFlight = 0;
  const waiting: (() => void)[] = [];
  const ask = async (request: Request): Promise<unknown> => {
    if (inFlight >= inFlightMax) await new Promise<void>((resolve) => void waiting.push(resolve));
    else inFlight += 1;
    try {
      return await send(request);
    } finally {
      // Its place goes to the next one.
      const next = waiting.shift();
      if (next === undefined) inFlight -= 1;
      else next();
    }
  };
  return {
    ask: async (event) => {
      const outcome = await ask({ op: 'ask', event }) as SiteOutcome;
      return { verdict: JSON.parse(outcome.result) as SiteVerdict, outcome };
    },
    quiesced: async (handOver) => await ask({ op: 'quiesced', handOver }) as string,
    lapse: async (site) => await ask({ op: 'lapse', site }) as SiteLapse | null,
    look: async () => await ask({ op: 'look' }) as SiteGroupView,
    close: () => void socket.destroy(),
  };
}

const lost = (): CodedError => new CodedError('ownership/unreachable',
  'the connection to the site replica ended; the event may have happened');
