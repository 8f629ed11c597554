/** What a comparison reads of the cluster, and the ledger's records of what was applied. */
import type { SiteRole } from '../../contracts/apply/report.ts';
import type { VmRequest } from '../../contracts/input/vm-request.ts';
import type { HostView } from '../../contracts/ownership.ts';
import type { ClientContext } from '../context.ts';
import { readRecord, readRecords } from '../ledger/records.ts';
import type { Group } from './values.ts';

/** The value of an `applied` record. */
export interface Applied {
  readonly set?: string | undefined;
  /** As written, without secrets. */
  readonly document: Group;
  readonly identity?: number | undefined;
  readonly project?: string | undefined;
  readonly atMs: number;
}

export interface Cluster extends ClientContext {
  /** Undefined until an apply has stated it. */
  readonly role: SiteRole | undefined;
  /** By `KIND/NAME`. */
  readonly applied: ReadonlyMap<string, Applied>;
  readonly hosts: ReadonlyMap<string, HostView>;
  readonly templates: () => Promise<ReadonlyMap<string, VmRequest>>;
  /** Shares a read among the objects of this comparison. */
  readonly once: <Value>(key: string, read: () => Promise<Value>) => Promise<Value>;
}

export const roleRecord = { of: 'site-role', name: 'role' } as const;

export async function readCluster(
  context: ClientContext, templates: Cluster['templates'],
): Promise<Cluster> {
  const ledger = await context.backend.ledger();
  const [{ records }, stored, hosts] = await Promise.all([
    readRecords<Applied>(ledger, { of: 'applied' }),
    readRecord<SiteRole>(ledger, roleRecord.of, roleRecord.name), ledger.listHosts(),
  ]);
  const reads = new Map<string, Promise<unknown>>();
  return {
    ...context, templates, role: stored?.value,
    applied: new Map(records.map(({ name, value }) => [name, value])),
    hosts: new Map(hosts.map((host) => [host.facts.name, host])),
    once: (key, read) => (reads.get(key) ?? reads.set(key, read()).get(key)) as never,
  };
}
