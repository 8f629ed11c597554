/**
 * Errors that Google has given to real projects, with their names replaced. Where a report leaves
 * out the status, the text or the call, it is the usual one for that code.
 */
import { errorTable, github } from '../error-table.ts';
import type { Row } from '../error-table.ts';

const troubleshooting =
  'https://docs.cloud.google.com/compute/docs/troubleshooting/troubleshooting-vm-creation';

const passing: Row[] = [
  {
    status: 400, code: 'resourceNotReady', seenAt: ['instances.insert'],
    text: "The resource 'projects/p/regions/us-central1/subnetworks/default' is not ready",
    source: github('GoogleCloudPlatform/gke-migration-to-containers/issues/63'),
  },
  {
    status: 403, code: 'rateLimitExceeded', seenAt: ['instances.get'],
    text: "Quota exceeded for quota metric 'Read requests' and limit 'Read requests per minute per "
      + "region' of service 'compute.googleapis.com' for consumer 'project_number:1'.",
    source: github('scylladb/scylla-cluster-tests/issues/7940'),
  },
  {
    status: 429, code: 'rateLimitExceeded', seenAt: ['testIamPermissions'],
    text: "Quota exceeded for quota metric 'Read requests' and limit 'Read requests per minute' of "
      + "service 'cloudresourcemanager.googleapis.com' for consumer 'project_number:1'.",
    source: github('GoogleCloudPlatform/marketing-analytics-jumpstart/issues/163'),
  },
  {
    status: 503, code: 'INTERNAL_ERROR', seenAt: ['instances.insert'], endsOperation: true,
    text: 'Internal error. Please try again or contact Google Support.',
    source: github('ubicloud/ubicloud/pull/5495'),
  },
  {
    status: 403, code: 'RESOURCE_OPERATION_RATE_EXCEEDED', seenAt: ['disks.insert'],
    endsOperation: true,
    text: "Operation rate exceeded for resource 'projects/p/global/snapshots/s'. Too frequent "
      + 'operations from the source resource.',
    source: github('kubernetes-sigs/gcp-compute-persistent-disk-csi-driver/pull/1847'),
  },
  {
    status: 410, code: 'backendError', text: 'Backend Error',
    seenAt: ['objects.insert', 'objects.upload'],
    source: github('googleapis/google-cloud-java/issues/3586'),
  },
  {
    status: 500, code: 'backendError', text: 'Backend Error', seenAt: ['objects.insert'],
    source: github('googleapis/google-cloud-node/issues/1221'),
  },
];

const lasting: Row[] = [
  {
    // The project existed, but the service account could not see it.
    status: 404, code: 'notFound', text: "The resource 'projects/p' was not found",
    seenAt: ['instances.get'], source: github('hashicorp/terraform/issues/4031'),
  },
  {
    status: 404, code: 'notFound', seenAt: ['instances.insert'], isOnlyWhereSeen: true,
    text: "The resource 'projects/p/regions/us-west1/subnetworks/kubernetes' was not found",
    source: github('kelseyhightower/kubernetes-the-hard-way/issues/653'),
  },
  {
    status: 404, code: 'notFound', text: 'Not Found', seenAt: ['objects.insert'],
    source: github('googleapis/nodejs-storage/issues/813'),
  },
  {
    status: 409, code: 'alreadyExists', seenAt: ['instances.insert'], isOnlyWhereSeen: true,
    text: "The resource 'projects/p/zones/us-east1-d/instances/i' already exists",
    source: github('scylladb/scylla-cluster-tests/issues/7940'),
  },
  {
    status: 400, code: 'resourceInUseByAnotherResource', seenAt: ['instances.insert'],
    text: "The disk resource 'projects/p/zones/us-east4-b/disks/d' is already being used by "
      + "'projects/p/zones/us-east4-b/instances/i'",
    source: github('hashicorp/terraform/issues/23698'),
  },
  {
    status: 412, code: 'conditionNotMet', seenAt: ['instances.insert'],
    text: 'Constraint constraints/compute.requireShieldedVm violated for project projects/p.',
    source: github('hashicorp/packer/issues/7846'),
  },
  {
    status: 403, code: 'QUOTA_EXCEEDED', seenAt: ['instances.insert'], endsOperation: true,
    text: "Quota 'SSD_TOTAL_GB' exceeded.  Limit: 81920.0 in region us-east1.",
    source: github('scylladb/scylla-cluster-tests/issues/9187'),
  },
  {
    status: 503, code: 'ZONE_RESOURCE_POOL_EXHAUSTED_WITH_DETAILS', seenAt: ['instances.insert'],
    endsOperation: true, source: troubleshooting,
    text: "The zone 'projects/p/zones/us-central1-f' does not have enough resources available to "
      + 'fulfill the request.',
  },
  {
    status: 403, code: 'forbidden', seenAt: ['regions.get'], source: troubleshooting,
    text: "Required 'compute.regions.get' permission for 'projects/p/regions/us-central1'.",
  },
  {
    status: 403, code: 'accessNotConfigured', seenAt: ['networks.insert'],
    text: 'Project 1 is not found and cannot be used for API calls.',
    source: github('hashicorp/terraform-provider-google/issues/1789'),
  },
];

export const realErrors = errorTable({ passing, lasting });
