/** The audit log and the positions of the jobs around it, and their form for a single server. */
import { join } from 'node:path';
import type { NewRecord } from '../../../contracts/api/audit.ts';
import { StateFile } from '../state-file.ts';
import { AuditLog } from './audit-log.ts';

export interface Audit
  extends Pick<AuditLog, 'size' | 'first' | 'head' | 'lines' | 'records' | 'close'> {
  /** A shared log takes only one record with the same `id`. Failure: audit/unreachable. */
  append(record: NewRecord, id?: string): Promise<void>;
  /** For a record that permits nothing. It does not wait for a database that is down. */
  appendSoon(record: NewRecord): Promise<void>;
  /** To be awaited before a read, which then has the records of other servers if possible. */
  refresh(): Promise<void>;
}

/** Each is a JSON file in the state directory. */
export const positionKinds =
  ['webhooks', 'recorded-runs', 'email-next', 'email-due', 'missed-rpos'] as const;
export type PositionKind = (typeof positionKinds)[number];

export interface Positions {
  of(kind: PositionKind): ReadonlyMap<string, number>;
  /** `edit` may be applied twice. It also gets the size of the log. */
  update(
    kind: PositionKind, edit: (positions: Map<string, number>, size: number) => unknown,
  ): Promise<unknown>;
  /** Whether this server alone has the job for the next 15 s. Its positions are then current. */
  claim(job: string): Promise<boolean>;
}

export interface AuditStore {
  readonly audit: Audit;
  readonly positions: Positions;
}

export const positionFiles = (stateDir: string) => Object.fromEntries(
  positionKinds.map((kind) => [kind, new StateFile<number>(join(stateDir, `${kind}.json`))]),
) as Record<PositionKind, StateFile<number>>;

export async function openFileStore(stateDir: string, now: () => number): Promise<AuditStore> {
  const log = await AuditLog.open(join(stateDir, 'audit'), now);
  const files = positionFiles(stateDir);
  return {
    audit: Object.assign(log,
      { appendSoon: (record: NewRecord) => log.append(record), refresh: async () => undefined }),
    positions: {
      of: (kind) => files[kind].records, claim: async () => true,
      update: (kind, edit) => files[kind].update((positions) => edit(positions, log.size)),
    },
  };
}
