/**
 * The authority's list of revoked certificates between the members of a ledger. Only who decides
 * hears of a new one from an operator; the others, and who was away, get it from each member that
 * has it. It goes back on the connections of the group, between the bytes 0 that say "still there",
 * as a line of text: members of earlier versions pay no heed to what comes that way.
 */
import type { TLSSocket } from 'node:tls';
import type { Logger } from 'pino';
import { limits } from '../../contracts/limits.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';

const lineEnd = 0x0a;

/** Says which list is in force here, now and after each change. */
export function announceRevocations(socket: TLSSocket, revoked: RevocationList): void {
  const tell = (): void => void socket.write(`${revoked.packed()}\n`);
  tell();
  socket.once('close', revoked.onChange(tell));
}

/** Takes the lists that the member at the other end has, as they come; garbage changes nothing. */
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
