/** Finds the member of a ledger that leads. Only that one listens. */
import type { TLSSocket } from 'node:tls';
import { CodedError } from '../../contracts/failures.ts';
import { retryOnError } from '../../lib/poll.ts';
import type { EndpointAddress } from '../../lib/rpc/authority-wire.ts';

const retryMs = 250;
const checkEveryMs = 500;
/** Nothing waits for an idle connection, so it is checked less often. */
const idleMsMax = 6_000;

export type Dial = (place: EndpointAddress, signal: AbortSignal) => Promise<TLSSocket>;

export interface Leader {
  readonly socket: TLSSocket;
  readonly place: EndpointAddress;
}

export const isUnanswered = (error: unknown): error is CodedError => error instanceof CodedError
  && (error.code === 'host/unreachable' || error.code === 'link/lost');

/** Tries all places in parallel, so that a silent one delays no other, and each for `forMs`. */
export async function findLeader({ places, dial, forMs, signal }: {
  readonly places: readonly EndpointAddress[]; readonly dial: Dial; readonly forMs: number;
  readonly signal: AbortSignal;
}): Promise<Leader> {
  signal.throwIfAborted();
  const over = new AbortController();
  const stop = (): void => over.abort();
  signal.addEventListener('abort', stop);
  const tries = places.map(async (place) => ({
    place,
    socket: await retryOnError(() => dial(place, over.signal),
      { timeoutMs: forMs, intervalMs: retryMs, signal: over.signal, isTransient: isUnanswered }),
  }));
  try {
    const leader = await Promise.any(tries);
    for (const one of tries) {
      one.then((other) => other === leader || other.socket.destroy(), () => undefined);
    }
    return leader;
  } catch (error) {
    // A refusal is more informative than an unreachable member.
    const reasons = (error as AggregateError).errors as readonly Error[];
    throw reasons.find((one) => !(one instanceof CodedError && one.code === 'host/unreachable'))
      ?? reasons[0];
  } finally {
    signal.removeEventListener('abort', stop);
    stop();
  }
}

/**
 * Destroys a quiet connection as soon as another member listens. A leader that is only slow keeps
 * its clients, so this can act well before a request's timeout.
 */
export function dropWhenReplaced({ socket, others, dial, isWaiting, quietMs }: {
  readonly socket: TLSSocket; readonly others: () => readonly EndpointAddress[];
  readonly dial: Dial; readonly isWaiting: () => boolean; readonly quietMs: number;
}): void {
  const closed = new AbortController();
  const { fingerprint256: own } = socket.getPeerCertificate();
  let [sinceMs, isLooking] = [performance.now(), false];
  const look = async (): Promise<void> => {
    const [places, { bytesRead }] = [others(), socket];
    if (!isWaiting()) sinceMs = performance.now();
    if (places.length === 0) return;
    const found = await findLeader({ places, dial, forMs: 0, signal: closed.signal });
    // One member may have two addresses.
    const isOther = found.socket.getPeerCertificate().fingerprint256 !== own;
    found.socket.destroy();
    if (!isOther || socket.bytesRead !== bytesRead) return;
    socket.destroy(new CodedError('ownership/unreachable',
      `the leader fell silent, and ${found.place.address} leads now; try again`));
  };
  const timer = setInterval(() => {
    if (isLooking || performance.now() - sinceMs < (isWaiting() ? quietMs : idleMsMax)) return;
    isLooking = true;
    void look().catch(() => undefined).then(() => { isLooking = false; });
  }, checkEveryMs).unref();
  socket.on('data', () => { sinceMs = performance.now(); }).once('close', () => {
    clearInterval(timer);
    closed.abort();
  });
}
