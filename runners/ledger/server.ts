/** The ledger's network server: framed JSON, pipelined. core.ts produces the replies. */
import type { TlsServer, TlsServerOptions } from '../../lib/rpc/tls-server.ts';
import { serveTls } from '../../lib/rpc/tls-server.ts';
import { LedgerPeer } from './peer.ts';
import type { LedgerPeerOptions } from './peer.ts';
import type { LedgerCore } from './core.ts';
import { Positions } from './positions.ts';
import { Restorer } from './restorer.ts';
import { PermitSigner } from './volume-permits.ts';

export type LedgerServer = TlsServer;

export interface LedgerServerOptions extends Omit<TlsServerOptions, 'expected' | 'serve'> {
  readonly core: LedgerCore;
  readonly site?: LedgerPeerOptions['site'];
}

/** Listens and serves until closed. Throws what `listen` throws; `input/invalid` for TLS files. */
export async function serveLedger(
  { core, site = null, ...options }: LedgerServerOptions,
): Promise<LedgerServer> {
  const permits = new PermitSigner(options.tls, options.logger);
  const positions = new Positions(options.tls, options.logger);
  const restore = { positions, restorer: new Restorer(core, positions, options.logger) };
  return serveTls({
    ...options,
    // What each may propose is in the table of group/ownership; what is for the ledger itself there
    // comes over no connection. What sites, volume servers and Temporal may ask is in peer.ts.
    expected: [
      { role: 'control' }, { role: 'host' }, { role: 'operator' }, { role: 'site' },
      { role: 'lab' }, { role: 'volume' }, { role: 'temporal' },
    ],
    serve: (socket, identity) =>
      new LedgerPeer({
        socket, core, site, permits, restore, identity,
        logger: options.logger, revoked: options.revoked,
      }).serve(),
  });
}
