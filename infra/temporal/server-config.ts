/** The configuration files of Temporal's server and UI server, for one machine's loopback. */
import type { EmbeddedConfig } from './embedded-config.ts';

export const loopback = '127.0.0.1';

/** With the frontend on 7233, these are the ports that Temporal's own examples use. */
const serviceOffsets = { frontend: 0, history: 1, matching: 2, worker: 6 };
const membershipOffset = -300;

const servicesAt = (frontend: number) => Object.entries(serviceOffsets).map(([name, offset]) => {
  const grpcPort = frontend + offset;
  return { name, grpcPort, membershipPort: grpcPort + membershipOffset };
});

/** Every port on which the server listens. */
export const serverPorts = (frontendPort: number): number[] =>
  servicesAt(frontendPort).flatMap(({ grpcPort, membershipPort }) => [grpcPort, membershipPort]);

/** As durable as the default rollback journal, with one sync for each commit instead of three. */
export const sqlitePragmas = { journal_mode: 'WAL', synchronous: 'FULL' };

export const postgresqlPlugin = 'postgres12_pgx';
export const temporalRole = 'temporal';
/** By the names of their schemas. */
export const temporalDatabases = { temporal: 'temporal', visibility: 'temporal_visibility' };

const sqlitePersistence = ({ databasePath }: EmbeddedConfig): object => ({
  defaultStore: 'sqlite', visibilityStore: 'sqlite', numHistoryShards: 1,
  datastores: { sqlite: { sql: {
    pluginName: 'sqlite', connectAddr: loopback, connectProtocol: 'tcp',
    // It becomes the path of a URI. With the mode `rw`, a missing file is an error.
    databaseName: databasePath.replaceAll(/[%?#]/g, encodeURIComponent),
    connectAttributes: { mode: 'rw', ...sqlitePragmas },
  } } },
});

const postgresqlPersistence = (
  { socketDir, port }: NonNullable<EmbeddedConfig['postgresql']>,
): object => ({
  // The number of shards is fixed at the first start, and each is loaded again in a failover.
  defaultStore: 'temporal', visibilityStore: 'visibility', numHistoryShards: 32,
  datastores: Object.fromEntries(Object.entries(temporalDatabases).map(([store, databaseName]) =>
    [store, { sql: {
      pluginName: postgresqlPlugin, databaseName, user: temporalRole, connectProtocol: 'tcp',
      // The attribute replaces the address. Each of the four services has its own pools.
      connectAddr: `${loopback}:${port}`, connectAttributes: { host: socketDir },
      maxConns: 16, maxIdleConns: 4, maxConnLifetime: '1h',
    } }])),
});

export const serverSettings = (config: EmbeddedConfig, dynamicConfigPath: string): object => ({
  log: { stdout: true, level: 'error' },
  persistence: config.postgresql === undefined
    ? sqlitePersistence(config) : postgresqlPersistence(config.postgresql),
  global: { membership: { maxJoinDuration: '30s', broadcastAddress: loopback } },
  services: Object.fromEntries(servicesAt(config.port)
    .map(({ name, ...ports }) => [name, { rpc: { ...ports, bindOnIP: loopback } }])),
  publicClient: { hostPort: `${loopback}:${config.port}` },
  clusterMetadata: {
    enableGlobalNamespace: false, failoverVersionIncrement: 10,
    masterClusterName: 'active', currentClusterName: 'active',
    clusterInformation: { active: {
      enabled: true, initialFailoverVersion: 1, rpcAddress: `${loopback}:${config.port}`,
    } },
  },
  dcRedirectionPolicy: { policy: 'noop' },
  dynamicConfigClient: { filepath: dynamicConfigPath, pollInterval: '60s' },
});

/** Schedules, updates and worker versioning are on by default. */
const dynamicDefaults = {
  // The default of 128,000 cached workflows is meant for a machine of Temporal's own.
  'history.hostLevelCacheMaxSize': 8_192,
  // The web page and the API server list workflows more often than the default 10 a second.
  'frontend.namespaceRPS.visibility': 100,
  // Ledger steps skip the task queue. Servers before 1.32 have it off.
  'system.enableActivityEagerExecution': true,
  // With them, a query beside a refused update can stop a workflow (docs/design/workflows.md).
  'history.sendTransientOrSpeculativeWorkflowTaskEvents': false,
  // A task then has such events only if its history fits one page. This is the limit of a history.
  'limit.historyMaxPageSize': 51_200,
};

export const dynamicValues = ({ dynamicConfig }: EmbeddedConfig): [string, unknown][] =>
  Object.entries({ ...dynamicDefaults, ...dynamicConfig });

export const dynamicSettings = (config: EmbeddedConfig): object =>
  Object.fromEntries(dynamicValues(config).map(([key, value]) => [key, [{ value }]]));

export const uiSettings = (config: EmbeddedConfig): object => ({
  temporalGrpcAddress: `${loopback}:${config.port}`, host: loopback, port: config.uiPort,
  enableUi: true, defaultNamespace: config.namespace, hideLogs: true, disableNewsFetch: true,
  // It serves plain HTTP, so a browser would not return a `Secure` cookie.
  cors: { cookieInsecure: true },
  codec: { endpoint: config.codecEndpoint ?? '' },
});
