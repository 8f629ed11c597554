/** The real backend: Temporal's client and a connection to the ledger, opened when first needed. */
import { connect } from 'node:net';
import { dirname } from 'node:path';
import type { Client, ClientInterceptors } from '@temporalio/client';
import { CodedError } from '../contracts/failures.ts';
import { writeMachineList } from '../lib/control-plane/machine-list.ts';
import { openRevocationList } from '../lib/pki/revocation.ts';
import { noSiteReplicas, type Backend } from './backend.ts';
import { codedOf } from './failure-of-error.ts';
import { connectLedger, openLedger, type LedgerConnection } from './ledger/client.ts';
import { listedMachines } from './ledger/listed-machines.ts';
import {
  loadOperatorConfig, loginConfigPath, type ConfigPlaces, type OperatorConfig,
} from './operator-config.ts';
import { connectSite, type SiteClient } from './site-client.ts';
import { connectTemporal, hasOtherFronts } from './temporal/connection.ts';

/** A running frontend accepts a connection at once, even across a WAN. */
const probeTimeoutMs = 3_000;

/** Checks that the address accepts connections, because gRPC retries for ten seconds first. */
async function probeTemporal(address: string): Promise<void> {
  const at = address.lastIndexOf(':');
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const socket = connect({ host: address.slice(0, at).replace(/^\[|\]$/g, ''),
    port: Number(address.slice(at + 1)), timeout: probeTimeoutMs });
  const refuse = (why: string): void => reject(new CodedError('temporal/unreachable',
    `${address}: ${why}`));
  socket.once('connect', () => resolve());
  socket.once('timeout', () => refuse(`no answer in ${probeTimeoutMs} ms`));
  socket.once('error', (error) => refuse((error as NodeJS.ErrnoException).code ?? error.message));
  try {
    await promise;
  } finally {
    socket.destroy();
  }
}

async function openClient(
  config: OperatorConfig, interceptors: ClientInterceptors,
): Promise<Client> {
  const { temporal: { uiUrl: _, ...target }, payloadKeysPath } = config;
  if (!hasOtherFronts(target)) await probeTemporal(target.address);
  return connectTemporal(target, payloadKeysPath, interceptors);
}

/** No service keeps a login's list of control machines current, so its commands do. */
async function openOwnLedger(
  connection: LedgerConnection, places: ConfigPlaces, onLost: () => void,
): ReturnType<typeof openLedger> {
  const [ledger, dir] = [await openLedger(connection, onLost), dirname(connection.tls.caPath)];
  if (dir === dirname(loginConfigPath(places.environment))) {
    await listedMachines(ledger).then((list) => list && writeMachineList(dir, list))
      .catch(() => undefined);
  }
  return ledger;
}

/** A connection that opens on first use, and again after it failed or `open` reported it lost. */
function onDemand<T>(open: (onLost: () => void) => Promise<T> | T, close: (opened: T) => unknown) {
  let opened: Promise<T> | null = null;
  let isClosed = false;
  const forget = (): void => { opened = null; };
  return {
    get: async (): Promise<T> => {
      if (isClosed) throw new CodedError('input/invalid', 'the client is closed');
      return opened ??= Promise.resolve(forget).then(open).catch((error: unknown) => {
        forget();
        throw codedOf(error);
      });
    },
    close: async (): Promise<void> => {
      isClosed = true;
      const last = opened;
      forget();
      await last?.then(close, () => undefined);
    },
  };
}

/** Connects lazily. A failure appears on first use and names the unreachable service. */
export function connectedBackend(
  places: ConfigPlaces, interceptors: ClientInterceptors = {},
): Backend {
  let config: OperatorConfig | null = null;
  const configuration = (): OperatorConfig => config ??= loadOperatorConfig(places);
  const credentials = (): Pick<LedgerConnection, 'tls' | 'revoked'> => {
    const { tls, revokedPath } = configuration();
    return { tls, revoked: openRevocationList({ path: revokedPath, caPath: tls.caPath }) };
  };
  const connection = (): LedgerConnection => ({ ...configuration().ledger, ...credentials() });
  const connectOwnSite = (): SiteClient => {
    const places = configuration().site?.voices;
    if (places !== undefined) return connectSite({ places, ...credentials() });
    throw noSiteReplicas();
  };
  const temporal = onDemand(
    () => openClient(configuration(), interceptors), (one) => one.connection.close());
  const ledger = onDemand(
    (onLost) => openOwnLedger(connection(), places, onLost), (one) => one.close());
  const keeping = onDemand(() => connectLedger(connection()), (one) => one.close());
  const site = onDemand(connectOwnSite, (one) => one.close());
  return {
    config: async () => configuration(),
    temporal: temporal.get, ledger: ledger.get, keeping: keeping.get, site: site.get,
    close: async () => {
      await Promise.all([site, keeping, ledger, temporal].map((one) => one.close()));
    },
  };
}
