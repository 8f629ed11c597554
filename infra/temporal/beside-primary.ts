/**
 * Temporal's server runs beside PostgreSQL's primary, and the other control machines relay to
 * it. So Patroni's election is the only one, and the server's own ports stay on loopback. A server
 * beside a deposed primary can commit nothing, because that has no synchronous standby.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from 'pg';
import { readMachineList } from '../../lib/control-plane/machine-list.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import type { TlsServer } from '../../lib/rpc/tls-server.ts';
import type { EmbeddedConfig } from './embedded-config.ts';
import { openFront, runServer } from './local-server.ts';
import type { Embedded } from './local-server.ts';
import { connectIfPrimary, prepareSchemas } from './postgresql.ts';
import { openRelay, serveRelay } from './relay.ts';
import type { Relay, RelayOptions } from './relay.ts';

const searchEveryMs = 500;
/** While another machine has the server, this one is unlikely to be the primary. */
const checkEveryMs = 3_000;

type Store = NonNullable<EmbeddedConfig['postgresql']>;
type OwnRelay = (RelayOptions & { readonly address: string }) | null;

async function lead(
  embedded: Embedded, store: Store, own: OwnRelay, client: Client,
): Promise<void> {
  const deposed = new AbortController();
  client.once('end', () => deposed.abort());
  const signal = AbortSignal.any([embedded.signal, deposed.signal]);
  let listener = null as TlsServer | null;
  embedded.logger.info("this machine has PostgreSQL's primary; starting the server");
  try {
    await prepareSchemas(client, store, signal);
    await runServer({ ...embedded, signal }, async () => {
      listener = own && await serveRelay(own, own.address);
    });
  } catch (error) {
    if (!signal.aborted) throw error;
  } finally {
    // Not awaited: a machine that is out of reach never confirms the end of its connections.
    void listener?.close();
    await client.end();
  }
}

/** Returns when the other machine is lost, or with a connection if this one is the primary. */
async function follow(embedded: Embedded, store: Store, relay: Relay): Promise<Client | null> {
  const lost = new AbortController();
  void relay.ended.then(() => lost.abort());
  const signal = AbortSignal.any([embedded.signal, lost.signal]);
  const front = await openFront(embedded);
  embedded.logger.info({ relayedTo: relay.to }, 'ready');
  let client: Client | null = null;
  while (client === null && await sleep(checkEveryMs, true, { signal }).catch(() => false)) {
    client = await connectIfPrimary(store);
  }
  relay.close();
  await Promise.all([relay.ended, front?.close()]);
  return client;
}

export async function runBesidePrimary(embedded: Embedded, store: Store): Promise<void> {
  const { config: { front, port }, logger, signal } = embedded;
  const own: OwnRelay = front && {
    port, relayPort: store.relayPort, address: front.listen.address, tls: front.tls, logger,
    revoked: openRevocationList({ path: front.revokedPath, caPath: front.tls.caPath }),
  };
  logger.info("waiting for PostgreSQL's primary");
  while (!signal.aborted) {
    let client = await connectIfPrimary(store);
    const relay = client !== null || own === null ? null
      : await openRelay(own, readMachineList(store.machineListDir)?.machines ?? []);
    if (relay !== null) client = await follow(embedded, store, relay);
    if (client !== null) await lead(embedded, store, own, client);
    else await sleep(searchEveryMs);
  }
}
