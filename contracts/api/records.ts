/** Small cluster-wide records that the ledger stores for other services. */
import type { Role } from '../identity.ts';

export interface KindRules {
  /** The roles that may read and write it. Never `host`. */
  readonly roles: readonly Role[];
  /** Further roles that may only read it. */
  readonly readers?: readonly Role[];
  readonly countMax: number;
}

const ofApi = (countMax: number): KindRules => ({ roles: ['operator'], countMax });

export const recordKinds = {
  schedule: { roles: ['operator', 'control'], countMax: 20_000 },
  token: ofApi(20_000),
  template: { roles: ['operator'], readers: ['control'], countMax: 10_000 },
  pool: { roles: ['operator', 'control'], countMax: 1_000 },
  'pool-state': { roles: ['operator', 'control'], countMax: 1_000 },
  'pool-revision': { roles: ['control'], countMax: 1_000 },
  alert: ofApi(20_000),
  email: ofApi(1),
  price: ofApi(10_000),
  budget: ofApi(20_000),
  login: ofApi(20_000),
  'sign-out': ofApi(20_000),
  proposal: ofApi(10_000),
  /** By `KIND/NAME`: the document that `apply` has used last, without its secrets. */
  applied: ofApi(50_000),
  'site-role': ofApi(1),
  'idempotency-key': ofApi(50_000),
  revocation: { roles: ['operator', 'control'], countMax: 20_000 },
  'used-join-token': { roles: ['control'], countMax: 20_000 },
  certificate: { roles: ['operator', 'control'], countMax: 30_000 },
  /** The key that is joining under a name. */
  'host-name': { roles: ['control'], countMax: 20_000 },
  /** Hosts and logins may read this one. */
  'control-machines': { roles: ['operator', 'control'], countMax: 1 },
  'dns-zone': { roles: ['operator', 'control'], countMax: 1_000 },
  'dns-names': { roles: ['operator', 'control'], countMax: 20_000 },
  'rule-set': { roles: ['operator'], countMax: 10_000 },
  'project-network': { roles: ['operator'], readers: ['control'], countMax: 10_000 },
  /** Open incidents by their subject, and closed ones by their id. */
  incident: { roles: ['operator', 'control'], countMax: 20_000 },
  'incident-report': { roles: ['operator', 'control'], countMax: 20_000 },
  /** By VM: the incident during which somebody has stopped it. */
  'incident-stop': { roles: ['operator', 'control'], countMax: 20_000 },
  'incident-setting': { roles: ['operator', 'control'], countMax: 10 },
  'site-watch': { roles: ['operator', 'control'], countMax: 100 },
  'cluster-id': { roles: ['control'], countMax: 1 },
  /** What this cluster has begun to create in a cloud, and not yet deleted. */
  'cloud-run': { roles: ['control'], countMax: 50_000 },
  /** The ledger reads these itself: see contracts/recovery/key-grants.ts. */
  'key-grant': { roles: ['control'], countMax: 100_000 },
  /** The secret from which the keys of encrypted VMs are derived. */
  'vm-key-root': { roles: ['ledger'], countMax: 1 },
  /** What has been imported from the files of API servers. */
  import: ofApi(100_000),
} as const satisfies Record<string, KindRules>;
export type RecordKind = keyof typeof recordKinds;

export const recordLimits = {
  nameLengthMax: 1_000,
  /** As JSON. A record must fit in one frame. */
  valueBytesMax: 192 << 10,
  /** Names and values of one kind, so that no kind can crowd out another. */
  kindBytesMax: 24 << 20,
} as const;

export interface LedgerRecord<Value = unknown> {
  readonly name: string;
  /** The log position of its last change. */
  readonly version: number;
  readonly changedAtMs: number;
  readonly value: Value;
}

/** A compare-and-set. A failed comparison is refused with `ownership/refused`. */
export interface RecordEvent {
  readonly kind: 'set-record';
  readonly of: RecordKind;
  readonly name: string;
  /** Any JSON value; null removes the record. */
  readonly value: unknown;
  /** The version that the record must have; 0 if it must not exist. */
  readonly ifVersion: number;
  /** The revision that the whole kind must have, for rules that span records. */
  readonly ifRevision?: string;
}

export interface RecordQuery {
  readonly of: RecordKind;
  /** Selects one record. */
  readonly name?: string | undefined;
  /** A revision that the caller has. */
  readonly unlessRevision?: string | undefined;
}

export interface RecordSet<Value = unknown> {
  /** Changes whenever a record of the kind does. */
  readonly revision: string;
  /** Empty if the revision is `unlessRevision`. */
  readonly records: readonly LedgerRecord<Value>[];
}
