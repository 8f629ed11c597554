/**
 * Measures the round-trip time to a machine as the time to open a TCP connection. The remote kernel
 * replies, so no program there can inflate it.
 */
import { connect } from 'node:net';

/** A first packet that was lost is sent again after a second: that says nothing of the path. */
const answerMsMax = 900;

/** Returns null when the machine does not reply. */
export function kernelRoundTripMs(
  { address: host, port }: { readonly address: string; readonly port: number },
): Promise<number | null> {
  const { promise, resolve } = Promise.withResolvers<number | null>();
  let fromMs = performance.now();
  const socket = connect({ host, port });
  const end = (roundTripMs: number | null): void => {
    clearTimeout(timer);
    socket.destroy();
    resolve(roundTripMs);
  };
  const timer = setTimeout(() => end(null), answerMsMax);
  // A name has to be looked up first.
  socket.once('connectionAttempt', () => { fromMs = performance.now(); });
  socket.once('connect', () => end(performance.now() - fromMs));
  socket.once('error', () => end(null));
  return promise;
}
