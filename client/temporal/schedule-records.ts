/**
 * Keeps a schedule's definition in the ledger, and restores it from there.
 *
 * Users also change schedules in Temporal directly, so a schedule that Temporal has is never
 * changed or deleted here: its record follows it. For one that Temporal lacks, the namespace's id
 * decides. If this namespace had it, a user deleted it; otherwise the namespace is new.
 */
import { randomUUID } from 'node:crypto';
import type { Client } from '@temporalio/client';
import proto from '@temporalio/proto';
import type { LedgerRecord } from '../../contracts/api/records.ts';
import { CodedError } from '../../contracts/failures.ts';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { canonicalJson } from '../../lib/canonical-json.ts';
import { grpcErrorOf, grpcStatus } from '../failure-of-error.ts';
import { readRecord, writeRecord, type RecordLedger } from '../ledger/records.ts';

const { CreateScheduleRequest } = proto.temporal.api.workflowservice.v1;
const callMsMax = 10_000;
const attemptCountMax = 5;

interface StoredSchedule {
  /** Temporal's request to create it, as JSON. Payloads stay encrypted. */
  readonly definition: Record<string, unknown>;
  /** The namespace in which it was last seen. */
  readonly namespaceId: string;
  /** Set by the worker that is about to restore it. */
  readonly restoreId?: string;
}

export interface ScheduleSync {
  readonly outcome: 'unchanged' | 'stored' | 'removed' | 'restored';
  /** The record's version afterwards; 0 if there is none. */
  readonly version: number;
}

/** What to do about a schedule that only the ledger has, from another namespace. */
type IfMissing = 'restore' | 'remove' | 'keep';

const ifStatus = (code: number) => (error: unknown): null => {
  if (grpcErrorOf(error)?.code === code) return null;
  throw error;
};

export class ScheduleRecords {
  readonly #client: Client;
  readonly #ledger: RecordLedger;

  constructor(client: Client, ledger: RecordLedger) {
    this.#client = client;
    this.#ledger = ledger;
  }

  /** Unlike its name, a namespace's id differs in every Temporal. */
  async namespaceId(): Promise<string> {
    const { namespaceInfo } = await this.#call((service, namespace) =>
      service.describeNamespace({ namespace }));
    if (namespaceInfo?.id) return namespaceInfo.id;
    throw new CodedError('temporal/unprepared', 'Temporal did not report the namespace\'s id');
  }

  /** A summary of each schedule, which lags by seconds and does not cover its input. */
  async listed(): Promise<Map<string, string>> {
    const summaries = new Map<string, string>();
    let nextPageToken: Uint8Array = new Uint8Array();
    do {
      const page = await this.#call((service, namespace) =>
        service.listSchedules({ namespace, nextPageToken }));
      for (const { scheduleId, info } of page.schedules) {
        const { paused, notes, spec, workflowType } = info ?? {};
        summaries.set(scheduleId ?? '', JSON.stringify([paused, notes, spec, workflowType]));
      }
      ({ nextPageToken } = page);
    } while (nextPageToken.length > 0);
    return summaries;
  }

  /** Makes the ledger and Temporal agree about one schedule. Any number of callers may overlap. */
  async sync(name: string, ifMissing: IfMissing): Promise<ScheduleSync> {
    for (let attempt = 0; attempt < attemptCountMax; attempt += 1) {
      const { outcome, version } = await this.#attempt(name, ifMissing);
      if (version !== undefined) return { outcome, version };
    }
    throw new CodedError('ownership/refused', `the record of the schedule ${name} keeps changing`);
  }

  /** The record is read before Temporal, so that a stale description never replaces a newer one. */
  async #attempt(name: string, ifMissing: IfMissing) {
    const record = await readRecord<StoredSchedule>(this.#ledger, 'schedule', name);
    const unchanged = { outcome: 'unchanged', version: record?.version ?? 0 } as const;
    const namespaceId = await this.namespaceId();
    const found = await this.#describe(name);
    if (found?.isOurs) {
      const value = { definition: found.definition, namespaceId };
      if (canonicalJson(value) === canonicalJson(record?.value ?? null)) return unchanged;
      const version = await this.#write(name, unchanged.version, value);
      return { outcome: 'stored', version } as const;
    }
    if (record === undefined) return unchanged;
    // Temporal may have been replaced behind its address between the two calls.
    if (await this.namespaceId() !== namespaceId) return { ...unchanged, version: undefined };
    if (record.value.namespaceId === namespaceId || ifMissing === 'remove') {
      const version = await this.#write(name, record.version, null);
      return { outcome: 'removed', version: version === undefined ? undefined : 0 } as const;
    }
    if (ifMissing === 'keep') return unchanged;
    if (found !== null) {
      throw new CodedError('schedule/exists', `another application has a schedule named ${name}`);
    }
    return { outcome: 'restored', version: await this.#restore(record, namespaceId) } as const;
  }

  async #restore(
    { name, version, value }: LedgerRecord<StoredSchedule>, namespaceId: string,
  ): Promise<number | undefined> {
    // Fails if another worker has restored it meanwhile, after which a user may have deleted it.
    const claimed = await this.#write(name, version, { ...value, restoreId: randomUUID() });
    if (claimed === undefined) return undefined;
    const request = CreateScheduleRequest.fromObject(value.definition);
    const state = request.schedule?.state;
    // The ledger may be a backup that predates a pause or a deletion.
    const notes = state?.paused && state.notes ? state.notes
      : `restored from NovaCron's ledger at ${new Date().toISOString()}`;
    await this.#call((service, namespace) => service.createSchedule({
      namespace, scheduleId: name, requestId: randomUUID(), identity: this.#client.options.identity,
      memo: request.memo ?? null, searchAttributes: request.searchAttributes ?? null,
      schedule: { ...request.schedule, state: { ...state, notes } },
    })).catch(ifStatus(grpcStatus.alreadyExists));
    return await this.#write(name, claimed, { definition: value.definition, namespaceId }) ?? 0;
  }

  async #describe(scheduleId: string) {
    const found = await this.#call((service, namespace) =>
      service.describeSchedule({ namespace, scheduleId })).catch(ifStatus(grpcStatus.notFound));
    if (found === null) return null;
    const { schedule = null, memo = null, searchAttributes = null } = found;
    return {
      isOurs: schedule?.action?.startWorkflow?.taskQueue?.name === controlTaskQueue,
      definition: CreateScheduleRequest.toObject(
        CreateScheduleRequest.create({ schedule, memo, searchAttributes }),
        { longs: String, bytes: String }),
    };
  }

  #write(name: string, ifVersion: number, value: StoredSchedule | null) {
    return writeRecord(this.#ledger, { of: 'schedule', name, ifVersion, value });
  }

  #call<Result>(
    call: (service: Client['workflowService'], namespace: string) => Promise<Result>,
  ): Promise<Result> {
    const client = this.#client;
    return client.withDeadline(Date.now() + callMsMax,
      () => call(client.workflowService, client.options.namespace));
  }
}
