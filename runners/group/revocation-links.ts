/**
 * Spreads the authority's revocation list among ledger members. Only the leader receives a new list
 * from an operator; the others get it from any member that has it. It travels as a line of text on
 * the reverse direction of the group's connections, between the keep-alive bytes, which members of
 * earlier versions ignore.
 */
import type { TLSSocket } from 'node:tls';
import type { Logger } from 'pino';
import { limits } from '../../contracts/limits.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';

const lineEnd = 0x0a;

/** Announces the current list, now and after each change. */
export function announceRevocations(socket: TLSSocket, revoked: RevocationList): void {
  const tell = (): void => void socket.write(`${revoked.packed()}\n`);
  tell();
  socket.once('close', revoked.onChange(tell));
}

/** Reads lists from the peer as they arrive; invalid input changes nothing. */
export function revocationReader(
  socket: TLSSocket, { revoked, logger }: {
    readonly revoked: RevocationList; readonly logger: Logger;
  },
): (chunk: Buffer) => void {
  let line = Buffer.alloc(0);
  const take = (packed: string): void => {
    revoked.take(packed).then((isNew) => {
      if (isNew) logger.info('a newer list of revoked certificates');
    }, (error: unknown) => {
      logger.error({ err: error }, 'a list of revoked certificates');
    });
  };
  return (chunk) => {
    // Nearly always the byte that says that the other end is there.
    const said = chunk.filter((byte) => byte !== 0);
    if (said.length === 0) return;
    line = Buffer.concat([line, said]);
    for (let end = line.indexOf(lineEnd); end >= 0; end = line.indexOf(lineEnd)) {
      take(line.toString('latin1', 0, end));
      line = line.subarray(end + 1);
    }
    if (line.length > limits.controlFrameBytesMax) {
      logger.warn('a member sends garbage');
      socket.destroy();
    }
  };
}
