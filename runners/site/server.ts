/**
 * The server through which this site's processes reach the group of sites. Invalid input closes
 * only its own connection, and a client with too many open requests gets backpressure.
 */
import type { TLSSocket } from 'node:tls';
import { CodedError } from '../../contracts/failures.ts';
import type { Identity, SiteName } from '../../contracts/identity.ts';
import { Responder } from '../../lib/rpc/responder.ts';
import { wireFailureOf } from '../../lib/rpc/wire-failure.ts';
import { siteClientMessage, siteWireVersion } from '../../lib/rpc/site-wire.ts';
import type { SiteClientMessage } from '../../lib/rpc/site-wire.ts';
import type { Signatures } from '../group/pbft/messages.ts';
import { parseSwitchover, parseSiteEvent, quiescedText } from '../group/sites/site-ownership.ts';
import type { TlsServer, TlsServerOptions } from '../../lib/rpc/tls-server.ts';
import { serveTls } from '../../lib/rpc/tls-server.ts';
import { assertMayPropose, assertPaused, clientRoles } from './permits.ts';
import type { AskedSite } from './permits.ts';
import type { SiteReplica } from './replica.ts';

/** Questions of one connection in work. */
const inWorkMax = 64;

export interface SiteServerOptions extends Omit<TlsServerOptions, 'expected' | 'serve'> {
  readonly replica: Pick<SiteReplica, 'ask' | 'lapseOf' | 'look'>;
  readonly signatures: Pick<Signatures, 'sign'>;
  readonly site: AskedSite;
}

type Speaker = Pick<SiteServerOptions, 'replica' | 'signatures' | 'site'>;

export const serveSite = (options: SiteServerOptions): Promise<TlsServer> => serveTls({
  ...options, expected: clientRoles.map((role) => ({ role })),
  serve: (socket, identity) => serve(socket, identity, options),
});

async function answerTo(
  message: SiteClientMessage, identity: Identity, { replica, signatures, site }: Speaker,
): Promise<unknown> {
  if (message.op === 'ask') {
    const event = parseSiteEvent(message.event);
    if (event === null) {
      throw new CodedError('input/invalid', 'this is no event of contracts/sites/ownership.ts');
    }
    await assertMayPropose(event, identity, site);
    return await replica.ask(event);
  }
  if (message.op === 'lapse') return replica.lapseOf(message.site as SiteName);
  if (message.op === 'look') return replica.look();
  const switchover = parseSwitchover(message.handOver);
  if (switchover === null) {
    throw new CodedError('input/invalid', 'a switchover needs vm, epoch, target and digest');
  }
  await assertPaused(switchover, identity, site);
  return signatures.sign(quiescedText(switchover));
}

function serve(socket: TLSSocket, identity: Identity, options: SiteServerOptions): void {
  const responder = new Responder(socket, options.logger);
  responder.serve((request) => {
    const message = siteClientMessage.parse(request);
    return answerTo(message, identity, options)
      .then((answer) => ({ answer }), (error: unknown) => ({ error: wireFailureOf(error) }))
      .then((reply) => responder.send({ version: siteWireVersion, id: message.id, ...reply }));
  }, inWorkMax);
}
