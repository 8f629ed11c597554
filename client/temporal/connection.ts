/**
 * Connection to Temporal (address, TLS, API key, namespace, payload codec), shared by the control
 * worker, the host runners and the client.
 */
import { readFile } from 'node:fs/promises';
import { Client, Connection, isGrpcDeadlineError } from '@temporalio/client';
import type {
  ClientInterceptors, ConnectionLike, ConnectionOptions, TLSConfig,
} from '@temporalio/client';
import { defaultPayloadConverter } from '@temporalio/common';
import type { DataConverter, LoadedDataConverter, PayloadCodec } from '@temporalio/common';
import { CodedError } from '../../contracts/failures.ts';
import { failureConverter } from '../../lib/codec/failure-converter.ts';
import { createPayloadCodec } from '../../lib/codec/payload-codec.ts';
import { openPayloadKeys } from '../../lib/codec/payload-keys.ts';
import { placeOfUrl, sharedPorts } from '../../lib/control-plane/reach.ts';
import { scriptPath } from '../../lib/installation.ts';
import { grpcErrorOf } from '../failure-of-error.ts';
import { frontPlaces, tunnelTo, type Fronts, type FrontTunnel } from './front-tunnel.ts';
import { currentApiKey, renewingCredentials } from './renewed-credentials.ts';
import type { TemporalTarget } from './target.ts';

/** How long a first connection may take before it counts as failed. */
const connectTimeoutMs = 10_000;
/** gRPC's default of two minutes would keep a client down long after Temporal is back. */
const reconnectBackoffMsMax = 2_000;
/** Shorter than the time that /healthz gives a check. */
const healthTimeoutMs = 1_500;

/** Path for `dataConverter.failureConverterPath` and the workflow bundle. */
export const failureConverterPath: string = scriptPath('lib/codec/failure-converter.ts');

const isLoopback = (address: string): boolean =>
  /^(127\.\d{1,3}\.\d{1,3}\.\d{1,3}|localhost|\[::1\]):/.test(address);

const readSetting = (key: string, path: string): Promise<Buffer> =>
  readFile(path).catch((error: NodeJS.ErrnoException) => {
    throw new CodedError('input/invalid',
      `temporal.${key}: ${path} cannot be read (${error.code})`, error);
  });

async function readTls(
  { certPath, keyPath, caPath, serverName }: NonNullable<TemporalTarget['tls']>,
): Promise<TLSConfig> {
  return {
    ...(certPath === undefined || keyPath === undefined ? {} : { clientCertPair: {
      crt: await readSetting('tls.certPath', certPath),
      key: await readSetting('tls.keyPath', keyPath),
    } }),
    ...(caPath === undefined
      ? {} : { serverRootCACertificate: await readSetting('tls.caPath', caPath) }),
    ...(serverName === null ? {} : { serverNameOverride: serverName }),
  };
}

async function readApiKey(path: string): Promise<string> {
  const key = (await readSetting('apiKeyPath', path)).toString().trim();
  // Checked here because gRPC quotes an invalid header value in its error.
  if (/^[!-~]+$/.test(key)) return key;
  throw new CodedError('input/invalid', `temporal.apiKeyPath: ${path} must hold only the API key`);
}

/** Options that both `Connection.connect` and `NativeConnection.connect` accept. */
export type TemporalConnectionOptions = Pick<ConnectionOptions, 'address' | 'tls'>
  & { readonly apiKey?: string; readonly metadata?: Record<string, string> };

/** Reads a target's files. Throws `input/invalid`, also for plain text beyond loopback. */
export async function temporalConnectionOptions(
  { address, namespace, tls, apiKeyPath }: TemporalTarget,
): Promise<TemporalConnectionOptions> {
  if (tls === null && !isLoopback(address)) {
    throw new CodedError('input/invalid', `temporal.tls is needed to reach ${address}`);
  }
  return {
    address,
    tls: tls === null ? false : await readTls(tls),
    // Temporal Cloud's regional endpoints route by this header.
    ...(apiKeyPath === undefined ? {}
      : { apiKey: await readApiKey(apiKeyPath), metadata: { 'temporal-namespace': namespace } }),
  };
}

const payloadCodecsOf = (payloadKeysPath: string | null): PayloadCodec[] =>
  (payloadKeysPath === null ? [] : [createPayloadCodec(openPayloadKeys(payloadKeysPath))]);

/** Data converter for workers, which load converters by path. Null keys: nothing is encrypted. */
export const workerDataConverter = (payloadKeysPath: string | null): DataConverter =>
  ({ failureConverterPath, payloadCodecs: payloadCodecsOf(payloadKeysPath) });

/** Already loaded, because loading by path needs a Node that can `require` an ES module. */
const clientDataConverter = (payloadKeysPath: string | null): LoadedDataConverter => ({
  payloadConverter: defaultPayloadConverter, failureConverter,
  payloadCodecs: payloadCodecsOf(payloadKeysPath),
});

/** Replaces credentials that were read once by ones that follow their files. */
function renewing(
  { address, tls, apiKeyPath }: TemporalTarget, options: TemporalConnectionOptions,
): ConnectionOptions {
  // The SDK does not combine an API key with custom credentials.
  if (apiKeyPath !== undefined) {
    return { ...options, apiKey: currentApiKey(apiKeyPath, options.apiKey ?? '') };
  }
  if (tls?.certPath === undefined || tls.keyPath === undefined) return options;
  const { certPath, keyPath, caPath, serverName } = tls;
  return { ...options, ...renewingCredentials({ address, serverName, caPath, certPath, keyPath }) };
}

/** Null unless the target is the front of a control machine, by the list beside its `caPath`. */
export function frontsOf({ address, tls, apiKeyPath }: TemporalTarget): Fronts | null {
  const [{ certPath, keyPath, caPath, serverName }, url] =
    [{ ...tls }, URL.parse(`tcp://${address}`)];
  if (!certPath || !keyPath || !caPath || serverName || apiKeyPath || url === null) return null;
  const fronts = { configured: placeOfUrl(url), material: { certPath, keyPath, caPath } };
  const isFront = fronts.configured.port === sharedPorts.temporalFront;
  return isFront && frontPlaces(fronts) !== null ? fronts : null;
}

/** Whether Temporal may work although the configured address does not. */
export function hasOtherFronts(target: TemporalTarget): boolean {
  const fronts = frontsOf(target);
  return fronts !== null
    && (frontPlaces(fronts) ?? []).some(({ address }) => address !== fronts.configured.address);
}

async function clientOptions(
  target: TemporalTarget,
): Promise<{ readonly options: ConnectionOptions; readonly tunnel?: FrontTunnel }> {
  const direct = await temporalConnectionOptions(target);
  const fronts = hasOtherFronts(target) ? frontsOf(target) : null;
  if (fronts === null) return { options: renewing(target, direct) };
  const tunnel = await tunnelTo(fronts, 'client');
  // gRPC would derive these from the environment's proxy, which applies to a whole process.
  const channelArgs = {
    'grpc.enable_http_proxy': 0, 'grpc.http_connect_target': `dns:${target.address}`,
    'grpc.http_connect_creds': `${tunnel.username}:${tunnel.password}`,
    // A new client must not inherit a connection to a machine that has just been lost.
    'grpc.use_local_subchannel_pool': 1,
  };
  return { tunnel, options: { address: tunnel.address, tls: false, channelArgs } };
}

/** A failed connection reports only its timeout; a failed call has the reason, such as TLS. */
async function failedCall(options: ConnectionOptions): Promise<ReturnType<typeof grpcErrorOf>> {
  const connection = Connection.lazy({ ...options, interceptors: [] });
  return connection
    .withDeadline(Date.now() + healthTimeoutMs, () => connection.workflowService.getSystemInfo({}))
    .then(() => null, grpcErrorOf).finally(() => connection.close());
}

/** gRPC cannot close a socket whose handshake hangs, so pings of a frozen server share one. */
const unanswered = new Map<string, Connection>();

/** One call on a connection of its own, without retries. Throws temporal/unreachable. */
export async function pingTemporal(target: TemporalTarget, timeoutMs: number): Promise<void> {
  const { address, namespace } = target;
  const { options, tunnel } = await clientOptions(target);
  const key = JSON.stringify([target, options.address]);
  const connection = unanswered.get(key) ?? Connection.lazy({
    ...options, interceptors: [],
    channelArgs: { ...options.channelArgs, 'grpc.max_reconnect_backoff_ms': reconnectBackoffMsMax },
  });
  unanswered.delete(key);
  try {
    await connection.withDeadline(Date.now() + timeoutMs,
      () => connection.workflowService.describeNamespace({ namespace }));
  } catch (cause) {
    if (isGrpcDeadlineError(cause) && !unanswered.has(key)) unanswered.set(key, connection);
    const reason = isGrpcDeadlineError(cause)
      ? `no answer in ${timeoutMs} ms` : String(grpcErrorOf(cause)?.details ?? cause);
    throw new CodedError('temporal/unreachable',
      tunnel?.problem() ?? `${address}: ${reason}`, cause);
  } finally {
    if (unanswered.get(key) !== connection) await connection.close();
  }
}

/** Returns a connected client; close its connection when done. Throws temporal/unreachable. */
export async function connectTemporal(
  target: TemporalTarget,
  payloadKeysPath: string | null,
  interceptors: ClientInterceptors = {},
): Promise<Client> {
  const { options, tunnel } = await clientOptions(target);
  const dataConverter = clientDataConverter(payloadKeysPath);
  let connection: Connection;
  try {
    connection = await Connection.connect({
      ...options, connectTimeout: connectTimeoutMs,
      channelArgs: {
        ...options.channelArgs, 'grpc.max_reconnect_backoff_ms': reconnectBackoffMsMax },
    });
  } catch (cause) {
    const problem = tunnel?.problem();
    if (problem) throw new CodedError('temporal/unreachable', problem, cause);
    const reason = (grpcErrorOf(cause) ?? await failedCall(options))?.details;
    throw new CodedError('temporal/unreachable',
      typeof reason === 'string' ? `${target.address}: ${reason}` : target.address, cause);
  }
  return new Client({ connection, namespace: target.namespace, dataConverter, interceptors });
}

/** Health check: a round trip to the namespace. `ensureConnected` only repeats its first result. */
export async function checkTemporal(connection: ConnectionLike, namespace: string): Promise<void> {
  await connection.withDeadline(Date.now() + healthTimeoutMs,
    () => connection.workflowService.describeNamespace({ namespace }));
}
