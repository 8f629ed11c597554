/** The SDK's clients for one project and zone. */
import {
  DisksClient, FirewallsClient, GlobalOperationsClient, InstancesClient, MachineTypesClient,
  NetworksClient, ProjectsClient, RegionOperationsClient, RegionsClient, SnapshotsClient,
  SubnetworksClient, ZoneOperationsClient,
} from '@google-cloud/compute';
import type { protos } from '@google-cloud/compute';
import { GoogleAuth, OAuth2Client } from 'google-auth-library';
import type { GcpConfig } from '../../contracts/cloud/config.ts';
import { readCredentials } from '../credentials-file.ts';
import type { Session } from '../session.ts';

export type Gcp = ReturnType<typeof gcpClients> & { readonly session: Session };
export type Instance = protos.google.cloud.compute.v1.IInstance;
export type Firewall = protos.google.cloud.compute.v1.IFirewall;
export type Disk = protos.google.cloud.compute.v1.IDisk;

function fileClient(path: string): OAuth2Client {
  // The library takes 0 for its default, under which every request would read the file.
  const client = new OAuth2Client({ eagerRefreshThresholdMillis: 1 });
  client.refreshHandler = async () =>
    ({ access_token: await readCredentials(path), expiry_date: Date.now() + 1_000 });
  return client;
}

export function gcpClients(config: GcpConfig) {
  const { project, zone, region, credentialsFile } = config;
  const auth = new GoogleAuth({
    projectId: project, scopes: 'https://www.googleapis.com/auth/cloud-platform',
    ...credentialsFile === undefined ? {} : { authClient: fileClient(credentialsFile) },
  });
  const url = config.endpoint === undefined ? undefined : new URL(config.endpoint);
  const options = {
    auth,
    ...url && {
      apiEndpoint: url.hostname, protocol: url.protocol.slice(0, -1),
      port: Number(url.port || (url.protocol === 'http:' ? 80 : 443)),
    },
  };
  return {
    config, auth, zonal: { project, zone }, regional: { project, region }, global: { project },
    urlOf: (service: string): string => url?.origin ?? `https://${service}.googleapis.com`,
    instances: new InstancesClient(options), disks: new DisksClient(options),
    snapshots: new SnapshotsClient(options), networks: new NetworksClient(options),
    subnetworks: new SubnetworksClient(options), firewalls: new FirewallsClient(options),
    machineTypes: new MachineTypesClient(options), regions: new RegionsClient(options),
    projects: new ProjectsClient(options), zoneOperations: new ZoneOperationsClient(options),
    regionOperations: new RegionOperationsClient(options),
    globalOperations: new GlobalOperationsClient(options),
  };
}

/** For every call: the wrappers retry, not the SDK. */
export const once = { retry: null };

/** Sends a read, and returns the first element of the SDK's result. */
export const get = async <T>(
  { session }: Gcp, operation: string, call: () => Promise<[T, ...unknown[]]>,
): Promise<T> => (await session.read(operation, call))[0];

export const lastPart = (url: string | null | undefined): string => url?.split('/').at(-1) ?? '';
