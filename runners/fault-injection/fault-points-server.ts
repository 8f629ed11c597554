/**
 * The server that arms fault points: JSON frames over mutual TLS on a unix socket. It accepts only
 * certificates of role `lab` and listens only in the lab profile. Closing a connection releases its
 * points, so a crashed campaign leaves nothing waiting.
 */
import { createServer } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import { faultRequest } from '../../contracts/fault-points.ts';
import type { FaultNotice } from '../../contracts/fault-points.ts';
import { Responder } from '../../lib/rpc/responder.ts';
import { admit } from '../../lib/rpc/tls-server.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import { serverTlsOptions } from '../../lib/pki/tls.ts';
import type { TlsMaterial } from '../../lib/pki/tls.ts';
import type { FaultPoints } from './fault-points.ts';
import { listenPrivately } from '../private-socket.ts';

/** Enough for a campaign and its observers. */
const connectionCountMax = 16;

export interface FaultServerOptions {
  readonly socketPath: string;
  readonly profile: 'lab' | 'production';
  readonly points: FaultPoints;
  readonly tls: { readonly material: TlsMaterial; readonly revoked: RevocationList };
  readonly log: Logger;
}

/** Arms and releases what one connection asks for. */
function serve(socket: TLSSocket, { points, log }: FaultServerOptions): void {
  const responder = new Responder(socket, log);
  const mine = new Map<string, () => void>();
  responder.serve((request) => {
    const { op, point, vm } = faultRequest.parse(request);
    const notify = (kind: FaultNotice['kind']): void => responder.send({ version: 1, kind, point });
    const release = (): void => points.release(point, vm);
    if (op === 'arm') {
      mine.set(`${point} ${vm}`, release);
      points.arm(point, vm, () => {
        log.warn({ point, vm }, 'held at a fault point');
        notify('reached');
      });
    } else {
      mine.delete(`${point} ${vm}`);
      release();
    }
    notify(op === 'arm' ? 'armed' : 'released');
  });
  socket.once('close', () => {
    for (const release of mine.values()) release();
  });
}

/** Starts the server if `faultSocket` is configured; otherwise returns null. */
export const openFaultPoints = async (
  config: { readonly faultSocket: string | null; readonly profile: FaultServerOptions['profile'];
    readonly tls: TlsMaterial },
  parts: Pick<FaultServerOptions, 'points' | 'log'> & { readonly revoked: RevocationList },
): Promise<{ close(): Promise<void> } | null> => (config.faultSocket === null ? null
  : await serveFaultPoints({
    ...parts, socketPath: config.faultSocket, profile: config.profile,
    tls: { material: config.tls, revoked: parts.revoked },
  }));

/** Listens on an owner-only socket. Failure: input/invalid in the production profile. */
export async function serveFaultPoints(
  options: FaultServerOptions,
): Promise<{ close(): Promise<void> }> {
  const { socketPath, profile, tls, log } = options;
  if (profile !== 'lab') {
    throw new CodedError('input/invalid', 'fault points are for the lab; remove faultSocket');
  }
  const server = createServer(serverTlsOptions(tls.material), (socket) => admit(socket, {
    expected: [{ role: 'lab' }], revoked: tls.revoked, logger: log,
    serve: () => serve(socket, options),
  }));
  return await listenPrivately(server, { socketPath, connectionCountMax });
}
