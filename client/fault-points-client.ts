/**
 * Arms the fault points of a process over its socket, with a certificate of role `lab`. Each
 * connection holds one point; closing it releases the code waiting there.
 */
import { connect } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import { CodedError } from '../contracts/failures.ts';
import { faultNotice } from '../contracts/fault-points.ts';
import type { FaultPoint, FaultRequest } from '../contracts/fault-points.ts';
import { encodeFrame, onMessages } from '../lib/rpc/frames.ts';
import type { RevocationList } from '../lib/pki/revocation.ts';
import { clientTlsOptions, handshakeTimeoutMs, linkFailure } from '../lib/pki/tls.ts';
import type { TlsMaterial } from '../lib/pki/tls.ts';

/** Which point of which process, for which VM. */
export interface FaultPlace {
  readonly socketPath: string;
  readonly point: FaultPoint;
  readonly vm: string;
  readonly material: TlsMaterial;
  readonly revoked: RevocationList;
}

/** An armed point. */
export interface ArmedPoint {
  /** Resolves true when the point is reached; false if the process ends or it is released first. */
  readonly reached: Promise<boolean>;
  /** Releases the code waiting at the point. Idempotent, and safe after the process has ended. */
  release(): void;
}

const refusedText = 'the process refused: it takes a certificate of role lab, in the lab profile';

/** Arms a point. Failures: link/refused (no lab certificate), host/unreachable. */
export async function armFaultPoint(place: FaultPlace): Promise<ArmedPoint> {
  const { socketPath, point, vm, material, revoked } = place;
  const seen = {
    armed: Promise.withResolvers<boolean>(), reached: Promise.withResolvers<boolean>(),
  };
  const socket: TLSSocket = connect({
    path: socketPath,
    ...clientTlsOptions({ material, revoked, expected: [{ role: 'host' }, { role: 'control' }] }),
  });
  const request = (op: FaultRequest['op']): void => {
    const message: FaultRequest = { version: 1, op, point, vm };
    if (!socket.destroyed) socket.write(encodeFrame(message));
  };
  onMessages(socket, (message) => {
    const { kind } = faultNotice.parse(message);
    if (kind === 'armed') seen.armed.resolve(true);
    if (kind === 'reached') seen.reached.resolve(true);
  });
  socket.once('secureConnect', () => request('arm'));
  socket.on('error', (error) => seen.armed.reject(linkFailure(error, socketPath)));
  socket.once('close', () => {
    seen.armed.resolve(false);
    seen.reached.resolve(false);
  });
  const timer = setTimeout(() => socket.destroy(new CodedError('host/unreachable',
    `${socketPath} did not answer in ${handshakeTimeoutMs} ms`)), handshakeTimeoutMs);
  try {
    if (!await seen.armed.promise) throw new CodedError('link/refused', refusedText);
  } finally {
    clearTimeout(timer);
  }
  return {
    reached: seen.reached.promise,
    release: () => {
      request('release');
      socket.end();
    },
  };
}
