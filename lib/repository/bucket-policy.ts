/** The settings of an S3 bucket in which hosts can only add, and nobody can erase the past. */
import { bucketLockFactor } from '../../contracts/recovery/recovery-risk.ts';

export interface BucketUse {
  /** `s3://BUCKET[/PREFIX]`. */
  readonly url: string;
  readonly hostPrincipal: string;
  readonly maintenancePrincipal: string;
  readonly lockDays: number;
  /** A server that lacks the condition key `s3:if-none-match` would refuse every write. */
  readonly server: 'aws' | 'compatible';
}

const hostFolders = ['vms/*/branches', 'vms/*/parts', 'vms/*/pins', 'probes'];
/** A wildcard also matches slashes, so `hostFolders` alone would reach into these. */
const maintenanceFolders = ['vms/*/maintenance', 'vms/*/released'];

function statements(use: BucketUse, bucket: string, prefix: string): object[] {
  const arn = `arn:${/^arn:([\w-]+):/.exec(use.hostPrincipal)?.[1] ?? 'aws'}:s3:::${bucket}`;
  const [hosts, maintenance] = [[use.hostPrincipal], [use.maintenancePrincipal]];
  const [both, all] = [[...hosts, ...maintenance], [`${arn}/${prefix}*`]];
  const inside = (folders: string[]): string[] => folders.map((one) => `${arn}/${prefix}${one}/*`);
  const rule = (Effect: string) =>
    (Sid: string, AWS: string[], Resource: string[], ...actions: string[]) =>
      ({ Sid, Effect, Principal: { AWS }, Action: actions.map((one) => `s3:${one}`), Resource });
  const [allow, deny] = [rule('Allow'), rule('Deny')];
  return [
    // SeaweedFS takes a listing's prefix for its resource.
    allow('List', both, [arn, ...all], 'ListBucket', 'ListBucketVersions'),
    allow('Read', both, all, 'GetObject', 'GetObjectVersion'),
    allow('HostsAdd', hosts, inside(hostFolders), 'PutObject'),
    deny('HostsDoNotMaintain', hosts, inside(maintenanceFolders), 'PutObject'),
    deny('HostsDoNotDelete', hosts, all, 'DeleteObject', 'PutObjectRetention'),
    ...use.server === 'compatible' ? [] : [{
      ...deny('HostsDoNotOverwrite', hosts, all, 'PutObject'),
      Condition: { Null: { 's3:if-none-match': 'true' } },
    }],
    allow('Maintain', maintenance, all,
      'PutObject', 'DeleteObject', 'GetObjectRetention', 'PutObjectRetention'),
    allow('ReadDefaultLock', maintenance, [arn], 'GetBucketObjectLockConfiguration'),
    deny('VersionsStay', both, all, 'DeleteObjectVersion', 'BypassGovernanceRetention'),
  ];
}

/** Each document has the form that `aws s3api` takes. */
export function bucketSettings(use: BucketUse) {
  const [bucket = '', ...folders] = use.url.slice('s3://'.length).split('/');
  const prefix = folders.map((folder) => `${folder}/`).join('');
  const DefaultRetention = { Mode: 'COMPLIANCE', Days: Math.ceil(bucketLockFactor * use.lockDays) };
  return {
    bucket,
    policy: { Version: '2012-10-17', Statement: statements(use, bucket, prefix) },
    objectLock: { ObjectLockEnabled: 'Enabled', Rule: { DefaultRetention } },
    lifecycle: { Rules: [{
      ID: 'novacron', Status: 'Enabled', Filter: { Prefix: prefix },
      NoncurrentVersionExpiration: { NoncurrentDays: use.lockDays },
      Expiration: { ExpiredObjectDeleteMarker: true },
      AbortIncompleteMultipartUpload: { DaysAfterInitiation: 1 },
    }] },
  };
}
