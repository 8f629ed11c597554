/**
 * Carries out Migration resources. A resource's uid is the request id, so a restarted or second
 * controller finds the same migration instead of starting another.
 */
import { isDeepStrictEqual } from 'node:util';
import type { OperationView } from '../../contracts/api/resources.ts';
import { migrationId, requestId, vmName } from '../../contracts/identity.ts';
import { Refusal } from './json-client.ts';
import type { JsonClient } from './json-client.ts';

const finalizer = 'novacron.internal/cancel';
const phases = {
  running: 'Running', succeeded: 'Succeeded', failed: 'Failed', cancelled: 'Cancelled' } as const;
const endPhases: readonly string[] = [phases.succeeded, phases.failed, phases.cancelled];

/** As in infra/helm/novacron/crds/migration.yaml. */
interface Status {
  readonly phase?: string;
  readonly percent?: number;
  readonly operation?: string;
  readonly workflowUrl?: string;
  readonly code?: string;
  readonly message?: string;
  readonly conditions?: readonly object[];
}

export interface Migration {
  readonly metadata: {
    readonly name: string; readonly uid: string; readonly resourceVersion: string;
    readonly finalizers?: readonly string[]; readonly deletionTimestamp?: string;
  };
  readonly spec: { readonly vm: string };
  readonly status?: Status;
}

function statusOf(operation: OperationView, old: Status): Status {
  const { id, state, percent, workflowUrl, failure } = operation;
  return {
    phase: phases[state], operation: id, ...(workflowUrl !== null && { workflowUrl }),
    percent: state === 'succeeded' ? 100 : Math.floor(percent ?? old.percent ?? 0),
    ...(failure && { code: failure.code, message: `${failure.detail}. ${failure.remedy}` }),
  };
}

/** Whether retrying is useless. A migration that has started does not end with a token's rights. */
const isFinal = (error: unknown, { operation }: Status = {}): error is Refusal & { code: string } =>
  error instanceof Refusal && error.code !== null
  && (operation === undefined ? [400, 403, 404, 409, 422] : [404]).includes(error.status);

export class Controller {
  readonly #kubernetes: JsonClient;
  readonly #api: JsonClient;
  readonly #path: string;

  constructor(kubernetes: JsonClient, namespace: string, api: JsonClient) {
    this.#kubernetes = kubernetes;
    this.#api = api;
    this.#path = `/apis/novacron.internal/v1alpha1/namespaces/${namespace}/migrations`;
  }

  async unfinished(): Promise<readonly Migration[]> {
    const fieldSelector = endPhases.map((phase) => `status.phase!=${phase}`).join();
    return (await this.#kubernetes<{ items: Migration[] }>(
      `GET ${this.#path}?${new URLSearchParams({ fieldSelector })}`)).items;
  }

  async reconcile(found: Migration): Promise<void> {
    if (found.metadata.deletionTimestamp !== undefined) return this.#cancel(found);
    let migration = await this.#setFinalizer(found, true);
    const status = await this.#advance(migration);
    if (isDeepStrictEqual(status, migration.status)) return;
    const isFinished = endPhases.includes(status.phase!);
    // First, because a finished resource is never read again.
    if (isFinished) migration = await this.#setFinalizer(migration, false);
    const conditions = isFinished ? [{
      type: 'Finished', status: 'True', reason: status.phase,
      lastTransitionTime: new Date().toISOString(),
    }] : null;
    await this.#patch(migration, '/status',
      { status: { code: null, message: null, ...status, conditions } });
  }

  /** Starts the migration or reads its progress. */
  async #advance({ metadata, spec: { vm, ...options }, status = {} }: Migration): Promise<Status> {
    try {
      return statusOf(await (status.operation === undefined
        ? this.#api<OperationView>(`POST /v1/vms/${vm}/migrate`, options,
          { 'idempotency-key': metadata.uid })
        : this.#api<OperationView>(`GET /v1/operations/${status.operation}`)), status);
    } catch (error) {
      const code = (error instanceof Refusal ? error.code : null) ?? 'api/unreachable';
      const phase = isFinal(error, status) ? phases.failed : status.phase ?? 'Pending';
      return { ...status, phase, code, message: (error as Error).message };
    }
  }

  /** Cancels by id, because the operation may have started without being recorded. */
  async #cancel(migration: Migration): Promise<void> {
    const { metadata: { uid, finalizers }, spec, status } = migration;
    if (!finalizers?.includes(finalizer)) return;
    const id = encodeURIComponent(migrationId(vmName(spec.vm), requestId(uid)));
    await this.#api(`POST /v1/migrations/${id}/cancel`, {}).catch((error: unknown) => {
      const isTooLate = error instanceof Refusal && error.code === 'migration/past-return';
      if (!isTooLate && !isFinal(error, status)) throw error;
    });
    await this.#setFinalizer(migration, false);
  }

  async #setFinalizer(migration: Migration, isWanted: boolean): Promise<Migration> {
    const { finalizers = [] } = migration.metadata;
    if (finalizers.includes(finalizer) === isWanted) return migration;
    return this.#patch(migration, '', { metadata: { finalizers: isWanted
      ? [...finalizers, finalizer] : finalizers.filter((name) => name !== finalizer) } });
  }

  /** Fails if the resource has changed since it was read; the next round then repeats the step. */
  #patch(
    { metadata: { name, resourceVersion } }: Migration, part: string,
    { metadata, status }: { metadata?: object; status?: object },
  ): Promise<Migration> {
    return this.#kubernetes(`PATCH ${this.#path}/${name}${part}`,
      { metadata: { ...metadata, resourceVersion }, status },
      { 'content-type': 'application/merge-patch+json' });
  }
}
