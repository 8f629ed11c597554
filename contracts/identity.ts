/**
 * Names shared between processes: branded ids, their validation, and the builders and parsers of
 * workflow ids and task queues. Such names are built only here.
 */
declare const brand: unique symbol;
type Branded<T, B extends string> = T & { readonly [brand]: B };

/**
 * Name of a VM: 1-40 characters a-z, 0-9 and '-', starting with a letter. It becomes a path part.
 */
export type VmName = Branded<string, 'VmName'>;
/**
 * Name of a host, same alphabet as a VM's, at most 30 characters (it becomes a task queue's name).
 */
export type HostName = Branded<string, 'HostName'>;
/** Name of a site, same alphabet and length as a host's. */
export type SiteName = Branded<string, 'SiteName'>;
/** A VM's name in the site group: the site that created it, and its name there. */
export type SiteVm = Branded<string, 'SiteVm'>;
/** Chosen by the requester; the same id is the same request. 1-64 of A-Z a-z 0-9 '.' '_' '-'. */
export type RequestId = Branded<string, 'RequestId'>;
/**
 * Id of a migration in the ledger and in streams: `migrate/<vm>/<requestId>`. The ledger ends each
 * id once, so a retried switchover appends `/2`, `/3` and so on.
 */
export type MigrationId = Branded<string, 'MigrationId'>;
/** One VMM process: random 128 bit, hex. The ownership token belongs to it, never to the host. */
export type Incarnation = Branded<string, 'Incarnation'>;

const vmNamePattern = /^[a-z][a-z0-9-]{0,39}$/;
const hostNamePattern = /^[a-z][a-z0-9-]{0,29}$/;
const requestIdPattern = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;
const incarnationPattern = /^[0-9a-f]{32}$/;

export const isVmName = (text: string): text is VmName => vmNamePattern.test(text);
export const isHostName = (text: string): text is HostName => hostNamePattern.test(text);
export const isSiteName = (text: string): text is SiteName => hostNamePattern.test(text);
export const isRequestId = (text: string): text is RequestId => requestIdPattern.test(text);
export const isIncarnation = (text: string): text is Incarnation => incarnationPattern.test(text);

function checked<T extends string>(
  text: string,
  is: (text: string) => text is T & string,
  what: string,
  rule: string,
): T {
  if (is(text)) return text;
  throw new TypeError(`${what} ${JSON.stringify(text.slice(0, 80))} is not valid: ${rule}`);
}

const nameRule = "a-z, 0-9 and '-', starting with a letter";
export const vmName = (text: string): VmName =>
  checked(text, isVmName, 'VM name', `1 to 40 of ${nameRule}`);
export const hostName = (text: string): HostName =>
  checked(text, isHostName, 'host name', `1 to 30 of ${nameRule}`);
export const requestId = (text: string): RequestId =>
  checked(text, isRequestId, 'request id', "1 to 64 of A-Z a-z 0-9 '.' '_' '-'");
export const incarnation = (text: string): Incarnation =>
  checked(text, isIncarnation, 'incarnation', '32 hex digits');

export const siteVm = (maker: SiteName, vm: VmName): SiteVm => `${maker}/${vm}` as SiteVm;

/** Inverse of `siteVm`; null when the text is not one. */
export function parseSiteVm(text: string): { maker: SiteName; vm: VmName } | null {
  const [maker = '', vm = '', ...more] = text.split('/');
  return more.length === 0 && isSiteName(maker) && isVmName(vm) ? { maker, vm } : null;
}

/** Id of one switchover attempt of a request; the first is also the workflow id. */
export const migrationId = (vm: VmName, request: RequestId, attempt = 1): MigrationId =>
  `migrate/${vm}/${request}${attempt === 1 ? '' : `/${attempt}`}` as MigrationId;

/** Inverse of `migrationId`; null when the text is not one. */
export function parseMigrationId(
  text: string,
): { vm: VmName; request: RequestId; handOver: number } | null {
  const match = /^migrate\/([^/]+)\/([^/]+)(?:\/([2-9]|[1-9]\d))?$/.exec(text);
  const [, vm = '', request = '', handOver = '1'] = match ?? [];
  return isVmName(vm) && isRequestId(request) ? { vm, request, handOver: Number(handOver) } : null;
}

/** Workflow id for any switchover attempt of a request. */
export const moveWorkflowId = (migration: MigrationId): MigrationId =>
  migration.split('/').slice(0, 3).join('/') as MigrationId;

/** Workflow id of the clean-up of a migration whose own workflow is gone. */
export const finishMigrationId = (migration: MigrationId): string => `finish/${migration}`;

/** Workflow id of the evacuation of a host: Temporal lets only one of an id run at a time. */
export const evacuationId = (host: HostName): string => `evacuate/${host}`;

/** Longest request id of an evacuation, whose migrations' ids are derived from it. */
export const evacuationRequestLengthMax = 56;
/** Request id of an evacuation's n-th attempt to migrate a VM. */
export const evacuationMoveRequest = (request: RequestId, attempt: number): RequestId =>
  requestId(`${request}.${attempt}`);

/** Workflow id of a lifecycle request. */
export const lifecycleWorkflowId = (
  step: 'create' | 'delete' | 'start' | 'stop' | 'resolve' | 'failover' | 'edit' | 'reboot'
    | 'logs',
  vm: VmName,
  request: RequestId,
): string => `${step}/${vm}/${request}`;

/** Workflow id of a migration's dry run. */
export const planWorkflowId = (vm: VmName, request: RequestId): string => `plan/${vm}/${request}`;

/** Workflow id of a request for the hosts' gossip views. */
export const hearHostsId = (request: RequestId): string => `hear-hosts/${request}`;

/** Request id of a VM's failover from this epoch, the same for every caller. */
export const failoverRequest = (epoch: number): RequestId => requestId(`e${epoch}`);

/** Workflow id of the failover of a host; `failover/…` are those of VMs, which may be named so. */
export const hostFailoverId = (host: HostName): string => `failover-host/${host}`;

/** Workflow id of the failover of another site's VMs to this one. */
export const siteFailoverId = (site: SiteName): string => `failover-site/${site}`;

/** Workflow id of the return of another site's VMs. */
export const siteFailbackId = (site: SiteName): string => `failback-site/${site}`;

/** Workflow id of the latest change of a VM's recovery sites. */
export const reprotectionId = (vm: VmName): string => `reprotect/${vm}`;

/** Task queue of the control worker: workflows, planning; nothing that touches a host. */
export const controlTaskQueue = 'control';
/** Name of the worker deployment whose versions are the build ids of control workers. */
export const controlDeployment = 'novacron-control';
/** Task queue that only the runner of this host polls. */
export const hostTaskQueue = (host: HostName): string => `host-${host}`;

/** Roles that a certificate can carry; the ledger checks them against its table. */
export type Role =
  | 'control' | 'host' | 'ledger' | 'site' | 'operator' | 'codec' | 'temporal' | 'volume' | 'lab'
  /** Proves the web page's address to browsers. No process accepts it as a client. */
  | 'web';
/**
 * A mark on a host's certificate. With `edge` the host can only be an edge host, and `core` is an
 * admin's consent that an edge host becomes a core host. An unmarked host joins as either, and
 * cannot leave the edge later.
 */
export const hostClasses = ['edge', 'core'] as const;
export type HostClass = (typeof hostClasses)[number];
/** A certificate's holder, encoded as the URI `novacron://<role>/<name>` in its SAN. */
export interface Identity {
  readonly role: Role;
  readonly name: string;
  /** Encoded as the subject's OU, because earlier releases refuse any other URI. */
  readonly hostClass?: HostClass | undefined;
}
const roles: readonly Role[] = [
  'control', 'host', 'ledger', 'site', 'operator', 'codec', 'temporal', 'volume', 'lab', 'web',
];
/** The SAN URI of an identity. */
export const identityUri = ({ role, name }: Identity): string => `novacron://${role}/${name}`;
/** Inverse of `identityUri`; null for anything else. */
export function parseIdentityUri(uri: string): Identity | null {
  const match = /^novacron:\/\/([a-z]+)\/([a-z][a-z0-9-]{0,39})$/.exec(uri);
  const role = roles.find((known) => known === match?.[1]);
  return role !== undefined && match?.[2] !== undefined ? { role, name: match[2] } : null;
}
