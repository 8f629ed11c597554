/** Finds a control machine that works. A lost one refuses nothing: it is only silent. */
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../contracts/failures.ts';
import type { EndpointAddress } from '../rpc/authority-wire.ts';

/** A service on another port, such as an outside Temporal, is not on every control machine. */
export const sharedPorts = { temporalFront: 7430, web: 7443 } as const;

/** The head start of each place over the next. */
const staggerMs = 250;
const probeTimeoutMs = 3_000;
const quietMs = 2_000;

export const placeOfUrl = ({ hostname, port }: URL): EndpointAddress =>
  ({ address: hostname.replace(/^\[|\]$/g, ''), port: Number(port) });

/**
 * Starts an attempt for each place once the one before has failed or is slow, and returns the first
 * success. It aborts the signals of all the others, which must then free what they hold.
 */
export async function firstToWork<T>(
  places: readonly EndpointAddress[],
  attempt: (place: EndpointAddress, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const stops: AbortController[] = [];
  const attempts: Promise<{ readonly result: T; readonly stop: AbortController }>[] = [];
  for (const place of places) {
    const stop = new AbortController();
    const started = attempt(place, stop.signal).then((result) => ({ result, stop }));
    stops.push(stop);
    attempts.push(started);
    const wait = sleep(staggerMs, null, { ref: false });
    if (await Promise.race([Promise.any(attempts), started, wait]).catch(() => null)) break;
  }
  const winner = await Promise.any(attempts).catch(({ errors }: AggregateError) => {
    throw new CodedError('host/unreachable', (errors as Error[])
      .map((one) => (one instanceof CodedError ? one.detail : one.message)).join('; '));
  });
  for (const stop of stops) if (stop !== winner.stop) stop.abort();
  return winner.result;
}

/** A TLS server closes a connection that ends at once. That shows life, and costs no handshake. */
const probe = (
  place: EndpointAddress, signal: AbortSignal, timeout: number,
): Promise<EndpointAddress> => new Promise((resolve, reject) => {
  const socket = connect({ host: place.address, port: place.port, signal, timeout });
  socket.once('timeout', () => socket.destroy(new Error(`no answer in ${timeout} ms`)));
  socket.on('error', ({ code, message }: NodeJS.ErrnoException) =>
    reject(new Error(`${place.address}:${place.port}: ${code ?? message}`)));
  socket.once('end', () => resolve(place)).resume().end();
});

/** The first place whose server runs. No request is sent. Throws `host/unreachable`. */
export const firstAlive = async (
  places: readonly EndpointAddress[], timeoutMs: number = probeTimeoutMs,
): Promise<EndpointAddress> => (places.length === 1 ? places[0]!
  : firstToWork(places, (place, signal) => probe(place, signal, timeoutMs)));

/**
 * Destroys a connection 5 to 7 s after its machine fell silent, if another one answers. TCP's
 * keepalive takes longer and stops while data is unacknowledged, and gRPC forbids frequent pings.
 */
export async function dropWhenSilent(
  socket: Socket, place: EndpointAddress, places: () => readonly EndpointAddress[],
): Promise<void> {
  let probing = new AbortController();
  socket.once('close', () => probing.abort());
  const answers = (some: readonly EndpointAddress[]): Promise<boolean> =>
    Promise.any(some.map((one) => probe(one, probing.signal, probeTimeoutMs)))
      .then(() => true, () => false);
  while (!socket.destroyed) {
    const { bytesRead } = socket;
    const isQuiet = (): boolean => !socket.destroyed && socket.bytesRead === bytesRead;
    await sleep(quietMs, null, { ref: false });
    const others = isQuiet() ? places().filter(({ address }) => address !== place.address) : [];
    probing = new AbortController();
    if (others.length === 0 || await answers([place])) continue;
    if (isQuiet() && await answers(others) && isQuiet()) {
      socket.destroy(new Error(`${place.address} no longer answers`));
    }
  }
}
