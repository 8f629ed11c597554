/**
 * One request of an apply. It compares again and runs steps for some seconds. What the next request
 * must know travels in `resume`, so any API server can continue, and none acts without its caller.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import type { Cluster } from '../../../client/apply/cluster.ts';
import { Comparison, type Item, type Terms } from '../../../client/apply/comparison.ts';
import type { Document } from '../../../client/apply/documents.ts';
import type { Kind, Step } from '../../../client/apply/kind.ts';
import { kinds } from '../../../client/apply/kinds/index.ts';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { lifecycleWorkflow } from '../../../client/temporal/lifecycle.ts';
import type { OperationView } from '../../../contracts/api/resources.ts';
import { applyReport, isStuck, keyOf } from '../../../contracts/apply/report.ts';
import type { ApplyReport } from '../../../contracts/apply/report.ts';
import { CodedError, type FailureReport } from '../../../contracts/failures.ts';
import { formatBytes } from '../../../contracts/units.ts';
import { mapLimited } from '../../../lib/map-limited.ts';
import type { Call } from '../operation.ts';
import { shownFailure } from '../problem.ts';
import { subjectOfRun } from '../resource.ts';
import { findRun, idOfRun, viewOfRun } from '../workflow-runs.ts';
import { recordApplied } from './records.ts';
import { startStep, type RowOf } from './steps.ts';

const roundMs = 10_000;
const pollEveryMs = 200;
const objectsAtOnce = 4;

const progress = applyReport.shape.changes.element
  .pick({ action: true, state: true, reason: true, code: true }).extend({
    /** No step starts twice, or a change that does not hold would restart a VM for ever. */
    started: z.array(z.string()),
    /** The workflow that it waits for. */
    run: z.string().optional(),
  });
type Progress = z.infer<typeof progress>;

export function readResume(text: string | undefined): Map<string, Progress> {
  try {
    return new Map(text === undefined ? [] : z.array(z.tuple([z.string(), progress]))
      .parse(JSON.parse(Buffer.from(text, 'base64url').toString())));
  } catch {
    throw new CodedError('input/invalid', 'resume is not from an earlier answer; leave it out');
  }
}

const failed = ({ code, message, detail }: Pick<FailureReport, 'message' | 'detail'>
  & { readonly code: string }): Partial<Progress> =>
  ({ state: 'failed', code, reason: code === 'input/invalid' ? detail : `${message}: ${detail}` });

const idOf = ({ operation, input: { path = '', host = '' } }: Step): string =>
  [operation, host, path].join(' ').trim();
const restarts = ({ plan }: Item): boolean =>
  plan.steps.some(({ needs }) => needs?.consent === 'restart');

const lifecycleTypes = (['create', 'delete', 'start', 'stop', 'reboot', 'edit'] as const)
  .map((step) => `'${lifecycleWorkflow(step).type}'`);

export interface Request {
  readonly call: Call;
  readonly rowOf: RowOf;
  readonly cluster: Cluster;
  readonly documents: readonly Document[];
  readonly terms: Terms;
}

export class Round {
  readonly #request: Request;
  readonly #progress: Map<string, Progress>;
  /** Counts from the first step, so that a slow comparison cannot use a round up. */
  #untilMs: number | undefined;

  constructor(request: Request, resume: string | undefined) {
    this.#request = request;
    this.#progress = readResume(resume);
  }

  async run(): Promise<Omit<ApplyReport, 'warnings'>> {
    const { cluster, documents, terms } = this.#request;
    const comparison = new Comparison(cluster, documents, terms);
    await this.#joinWorkflows();
    const stages = [
      ...kinds.map((kind) => [kind, 'compare'] as const),
      ...kinds.toReversed().map((kind) => [kind, 'findRemoved'] as const),
    ];
    let isRunning = false;
    for (const [kind, find] of stages) {
      isRunning ||= !await this.#runStage(kind, await comparison[find](kind));
    }
    const { changes, unchangedCount } = comparison;
    const hasActed = [...this.#progress.values()].some(({ started }) => started.length > 0);
    return {
      state: isRunning ? 'running' : changes.some(isStuck) ? 'incomplete'
        : hasActed ? 'done' : 'unchanged',
      changes, unchangedCount,
      ...isRunning
        && { resume: Buffer.from(JSON.stringify([...this.#progress])).toString('base64url') },
    };
  }

  /** A VM cannot be compared halfway through a workflow, such as that of an interrupted apply. */
  async #joinWorkflows(): Promise<void> {
    const { call: { backend }, documents, terms } = this.#request;
    const keys = new Set(documents.filter(({ kind }) => kind === 'VM').map(keyOf));
    const query = `ExecutionStatus = 'Running' AND WorkflowType IN (${lifecycleTypes.join()})`;
    const runs = keys.size === 0 ? [] : (await backend.temporal()).workflow.list({ query });
    for await (const run of runs) {
      const subject = await subjectOfRun(backend, run);
      const key = `VM/${subject.vm}`;
      if (!keys.has(key) || this.#progress.has(key)) continue;
      if (terms.denial('getVm', subject) !== null) continue;
      const action = run.type === lifecycleWorkflow('edit').type ? 'update' : 'none';
      this.#progress.set(key, { action, state: 'running', started: [], run: idOfRun(run) });
    }
    for (const [key, own] of this.#progress) {
      if (own.run === undefined) continue;
      // The id comes from the caller, who must not read other workflows with it.
      const subject = await subjectOfRun(backend, await findRun(backend, own.run));
      const refusal = terms.denial('getVm', subject);
      if (refusal !== null) throw new CodedError('api/forbidden', refusal);
      if (!await this.#hasEnded(key, own) || own.started.length > 0) continue;
      // A failed edit counts as this apply's own, so that it stops further restarts.
      if (own.action === 'none' || own.state !== 'failed') this.#progress.delete(key);
    }
  }

  #hasTime(): boolean {
    const { http, world } = this.#request.call;
    this.#untilMs ??= world.now() + roundMs;
    return world.now() < this.#untilMs && !http.req.raw.signal.aborted;
  }

  /** Returns whether every object has come to an end. */
  async #runStage(kind: Kind, items: readonly Item[]): Promise<boolean> {
    const isBusy = ({ key }: Item): number => Number(this.#progress.get(key)?.run !== undefined);
    const due = items
      .filter(({ key, change }) => change?.state === 'planned' || this.#progress.has(key))
      .sort((a, b) => isBusy(b) - isBusy(a));
    // Restarts go one at a time and end at a failure, so that a bad change spares the other VMs.
    await mapLimited(due, due.some(restarts) ? 1 : objectsAtOnce, async (item) => {
      const broken = restarts(item) && !this.#progress.has(item.key) && due.find(({ key }) =>
        this.#progress.get(key)?.state === 'failed'
        && this.#progress.get(key)?.action === 'update');
      const isQueued = restarts(item) && !this.#progress.has(item.key) && due.some(isBusy);
      if (isQueued) return;
      const { action, state, reason, code } = !broken ? await this.#advance(item) : {
        ...item.change!, state: 'blocked' as const, reason: `${broken.key} has failed before it`,
      };
      item.change = {
        kind: kind.kind, name: item.key.slice(kind.kind.length + 1),
        operations: [], differences: [],
        ...item.change, action, state, reason, code,
      };
    });
    const settled = items.filter(({ key, change }) => change === null
      || change.state === 'done' || change.state === 'waiting'
      || (change.action === 'create' && (this.#progress.get(key)?.started.length ?? 0) > 1));
    await recordApplied(this.#request.cluster, kind, settled, this.#request.terms);
    return due.every(({ change }) => change?.state !== 'planned' && change?.state !== 'running');
  }

  async #advance(item: Item): Promise<Omit<Progress, 'started'>> {
    const { key, change, plan } = item;
    if (!this.#progress.has(key) && !this.#hasTime()) return change!;
    const own = this.#progress.get(key)
      ?? { action: change!.action, state: 'running', started: [] };
    this.#progress.set(key, own);
    if (own.state === 'failed') return own;
    if (own.run !== undefined) {
      // The comparison saw it halfway, so the next round compares again.
      await this.#await(key, { ...own });
      return own;
    }
    if (change !== null && change.state !== 'planned') return { ...change, action: own.action };
    try {
      for (const step of plan.steps) if (!await this.#runStep(item, step, own)) return own;
      if (own.state === 'waiting') return own;
      return Object.assign(own, plan.hold ?? { state: 'done', reason: undefined });
    } catch (error) {
      return Object.assign(own, { run: undefined }, failed(shownFailure(failureOfError(error))));
    }
  }

  /** Returns whether it has succeeded. */
  async #runStep(item: Item, step: Step, own: Progress): Promise<boolean> {
    const { call, rowOf, cluster } = this.#request;
    const row = rowOf(step.operation);
    if (own.started.includes(idOf(step))) {
      throw new CodedError('input/invalid',
        `it differs again after ${row.id}; see \`novacron diff\``);
    }
    const answer = await startStep(call, row, item, step) as Partial<OperationView>
      & { readonly receivedBytes?: number };
    cluster.warn?.((answer.warnings ?? []).map((warning) => `${item.key}: ${warning}`));
    own.state = 'running';
    if (!row.isLong && answer.state === 'running') {
      own.reason = `${formatBytes(answer.receivedBytes ?? 0)} received`;
      return false;
    }
    own.started.push(idOf(step));
    if (!row.isLong) return true;
    own.run = answer.id;
    return await this.#await(item.key, own) && !isStuck(own);
  }

  async #await(key: string, own: Progress): Promise<boolean> {
    while (!await this.#hasEnded(key, own)) {
      if (!this.#hasTime()) return false;
      await sleep(pollEveryMs);
    }
    return true;
  }

  async #hasEnded(key: string, own: Progress): Promise<boolean> {
    const { call, cluster } = this.#request;
    const { state, workflowId, failure, result } =
      await viewOfRun(call, await findRun(call.backend, own.run!), { withProgress: false });
    own.reason = workflowId;
    if (state === 'running') return false;
    const { runState, host, warnings = [] } =
      { ...result as { runState?: string; host?: string; warnings?: FailureReport[] } };
    cluster.warn?.(warnings.map(({ detail }) => `${key}: ${detail}`));
    Object.assign(own, { run: undefined },
      runState === 'pending' && { state: 'waiting', reason: `it is pending on ${host}` },
      state === 'cancelled' && { state: 'failed', reason: `${workflowId} was cancelled` },
      failure && failed(failure));
    return true;
  }
}
