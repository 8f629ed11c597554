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
import { encodeFrame, onMessages } from '../lib/rpc/frames.ts';
import type { WithoutEnvelope } from '../lib/rpc/ledger-wire.ts';
import { PendingCalls } from '../lib/rpc/pending-calls.ts';
import { errorOf } from '../lib/rpc/wire-failure.ts';
import type { RevocationList } from '../lib/pki/revocation.ts';
import type { SiteClientMessage } from '../lib/rpc/site-wire.ts';
import { siteServerMessage, siteWireVersion } from '../lib/rpc/site-wire.ts';
import { connectTls } from '../lib/pki/tls.ts';
import type { TlsMaterial } from '../lib/pki/tls.ts';

const connectTimeoutMs = 3_000;
/** The replica times out after ten seconds, so a longer silence means that it is gone. */
const requestTimeoutMsDefault = 11_000;
/** The group's limit of open requests per site; more would queue there and time out. */
const openCountMax = 8;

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

type Request = WithoutEnvelope<SiteClientMessage>;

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
  const expire = (): CodedError => {
    socket.destroy();
    return lost();
  };
  const calls = new PendingCalls<Request>(
    { openCountMax, timeout: { afterMs: requestTimeoutMs, expire } });
  calls.attach((id, request) =>
    socket.write(encodeFrame({ version: siteWireVersion, id, ...request })));
  socket.setNoDelay(true).once('close', () => calls.end(lost()));
  onMessages(socket, (value) => {
    const message = siteServerMessage.parse(value);
    if ('error' in message) calls.fail(message.id, errorOf(message.error));
    else calls.receive(message.id, [message.answer]);
  });
  const ask = async (request: Request): Promise<unknown> => (await calls.call(request))[0];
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
