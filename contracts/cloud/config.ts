/** A cloud account and region, as the operator describes it. It holds no secret. */
import { z } from 'zod';

export const cloudProviders = ['aws', 'azure', 'gcp'] as const;
export type CloudProvider = (typeof cloudProviders)[number];

const text = z.string().min(1).max(1_024);

const shared = {
  /** The provider's name of the region, such as `eu-west-1`, `westeurope` or `europe-west4`. */
  region: z.string().regex(/^[a-z][a-z0-9-]{1,39}$/, 'must be a region name such as eu-west-1'),
  /** Tags every resource. Clusters that share an account need different values. */
  owner: z.string().regex(/^[a-z][a-z0-9-]{0,39}$/, 'must be up to 40 of a-z, 0-9 and -')
    .default('novacron'),
  /**
   * Replaces the provider's usual sign-in. AWS: JSON with `AccessKeyId`, `SecretAccessKey` and
   * optionally `SessionToken`. Azure and GCP: an access token. It is read again when it is needed.
   */
  credentialsFile: text.optional(),
  /** How long a new resource may be missing from the provider's listings. */
  listingLagMs: z.int().min(0).max(600_000).default(10_000),
  /** Replaces the provider's API addresses. Needs `credentialsFile`. */
  endpoint: z.url({ protocol: /^https?$/ }).optional(),
};

export const awsConfig = z.strictObject({
  provider: z.literal('aws'),
  ...shared,
  /** Profile of the AWS CLI. Default: the SDK's credential chain. */
  profile: text.optional(),
  /** The subnet that VMs move into. */
  subnet: text,
  /** Security groups of a VM once it is healthy. Default: the VPC's default group. */
  securityGroups: z.array(text).max(16).default([]),
});

export const azureConfig = z.strictObject({
  provider: z.literal('azure'),
  ...shared,
  subscription: text,
  /** An existing resource group. It receives everything that NovaCron creates. */
  resourceGroup: text,
  /** An existing general-purpose storage account in that group and region, for uploads. */
  storageAccount: z.string().regex(/^[a-z0-9]{3,24}$/, 'must be 3 to 24 of a-z and 0-9'),
  /** Resource id of the subnet that VMs move into. */
  subnet: text,
  /** Resource id of a VM's network security group once it is healthy. Default: none. */
  securityGroup: text.optional(),
  /** PEM file of the authority that signed the certificate of `endpoint`. */
  caFile: text.optional(),
});

export const gcpConfig = z.strictObject({
  provider: z.literal('gcp'),
  ...shared,
  project: text,
  /** A zone of the region, such as `europe-west4-a`. */
  zone: text,
  /** An existing Cloud Storage bucket in the region, for uploads and exports. */
  bucket: text,
  /** Name of the subnetwork that VMs move into. */
  subnet: text,
  /** Network tags of a VM once it is healthy. */
  networkTags: z.array(text).max(63).default([]),
});

export const cloudConfig = z.discriminatedUnion('provider', [awsConfig, azureConfig, gcpConfig])
  .refine(({ endpoint, credentialsFile }) => endpoint === undefined || credentialsFile, {
    path: ['credentialsFile'],
    error: 'is required with `endpoint`, so that the usual credentials never go to another address',
  });

export type AwsConfig = z.infer<typeof awsConfig>;
export type AzureConfig = z.infer<typeof azureConfig>;
export type GcpConfig = z.infer<typeof gcpConfig>;
export type CloudConfig = z.infer<typeof cloudConfig>;
