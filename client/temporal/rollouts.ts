/** Rollouts in Temporal: start, list, read and command them. */
import type { Client } from '@temporalio/client';
import { CodedError, readFailure } from '../../contracts/failures.ts';
import { controlDeployment } from '../../contracts/identity.ts';
import { migrationSearchAttributes } from '../../contracts/migration.ts';
import { changeText } from '../../contracts/rollout/input.ts';
import {
  rolloutIdPrefix, rolloutName, rolloutStatusQuery, rollOutType,
} from '../../contracts/rollout/rollout.ts';
import type { RolloutCommand, RolloutStatus } from '../../contracts/rollout/rollout.ts';
import { askWorker } from '../serverless/cold-start.ts';
import { isTemporalError, nullIfUnknown } from './errors.ts';
import { keywords, outcomeHandle, startRun, type OutcomeHandle, type WorkflowRun } from './runs.ts';
import type { Workflow } from './workflow.ts';

export interface RolloutRow {
  readonly name: string;
  readonly change: string;
  /** The phase while it runs, then its outcome. */
  readonly state: string;
  readonly startedAtMs: number;
}

const startRollout = (
  client: Client, name: string, input: { readonly change: string; readonly restore?: object },
  options: Pick<WorkflowRun, 'workflowIdReusePolicy' | 'versioningOverride' | 'origin'>,
): Promise<OutcomeHandle<RolloutStatus> | null> => startRun(client, {
  type: rollOutType, workflowId: `${rolloutIdPrefix}${name}`, input, ...options,
  staticSummary: `${input.restore ? 'undo' : 'roll out'} ${input.change}`,
  typedSearchAttributes: keywords({ target: input.change, outcome: 'running' }),
});

export class TemporalRollouts {
  readonly #client: Client;

  constructor(client: Client) {
    this.#client = client;
  }

  async list(countMax: number): Promise<RolloutRow[]> {
    const rows: RolloutRow[] = [];
    const query = `WorkflowType = '${rollOutType}'`;
    for await (const run of this.#client.workflow.list({ query, pageSize: countMax })) {
      const [phase, outcome, change] = (['phase', 'outcome', 'target'] as const).map((key) =>
        String(run.searchAttributes[migrationSearchAttributes[key]] ?? ''));
      const closedAs = phase === 'done' ? outcome : run.status.name.toLowerCase();
      rows.push({
        name: rolloutName(run.workflowId), change: change ?? '',
        state: (run.status.name === 'RUNNING' ? phase : closedAs) || 'queued',
        startedAtMs: run.startTime.getTime(),
      });
      if (rows.length >= countMax) break;
    }
    return rows;
  }

  /** An ended rollout is read from its result, because its build may have no worker any more. */
  async status(name: string): Promise<RolloutStatus> {
    const { workflowId, isRunning } = await this.#find(name);
    const handle = outcomeHandle<RolloutStatus>(this.#client, workflowId);
    const query = (): Promise<RolloutStatus> =>
      askWorker(this.#client, workflowId, () => handle.query<RolloutStatus>(rolloutStatusQuery));
    return isRunning ? query() : handle.result().catch(async (error: unknown) => {
      if (!isTemporalError(error, 'WorkflowFailedError')
        || readFailure(error) !== null) throw error;
      const status = await query();
      return { ...status, phase: 'done', outcome: 'aborted', stoppedBy: 'a termination' };
    });
  }

  async command(name: string, command: RolloutCommand, by: string): Promise<RolloutStatus> {
    const { workflowId, isRunning } = await this.#find(name);
    if (isRunning) {
      return askWorker(this.#client, workflowId, () => this.#client.workflow.getHandle(workflowId)
        .executeUpdate<RolloutStatus, [object]>(command, { args: [{ by }] }));
    }
    const { change, previous, outcome } = await this.status(name);
    const refuse = (why: string): never => { throw new CodedError('rollout/refused', why); };
    if (command !== 'undo') refuse(`${name} has ended: ${outcome}`);
    if (change.kind === 'maintenance') refuse('a hook that has run cannot be undone');
    if (outcome === 'refused' || outcome === 'rolled-back' || outcome === 'undone') {
      refuse(`${name} has left nothing to undo: ${outcome}`);
    }
    const undo = `${name}.undo`;
    const buildId = change.kind === 'control' ? previous['control'] : null;
    await startRollout(this.#client, undo, { change: changeText(change), restore: previous }, {
      workflowIdReusePolicy: 'ALLOW_DUPLICATE_FAILED_ONLY',
      // The build that is undone may be broken, and the earlier one must have a worker anyway.
      ...(buildId && {
        versioningOverride: { pinnedTo: { deploymentName: controlDeployment, buildId } } }),
    });
    return this.status(undo);
  }

  /** A schedule or another tool may have chosen the workflow id. */
  async #find(name: string): Promise<{ workflowId: string; isRunning: boolean }> {
    for (const workflowId of [`${rolloutIdPrefix}${name}`, name].filter((id) => id !== '')) {
      const run = await this.#client.workflow.getHandle(workflowId).describe()
        .catch(nullIfUnknown);
      if (run?.type !== rollOutType) continue;
      return { workflowId, isRunning: run.status.name === 'RUNNING' };
    }
    throw new CodedError('rollout/unknown', name);
  }
}

type Request = { readonly name: string; readonly change: string };

/** The name is not part of the workflow's input. */
export const rolloutWorkflow: Workflow<Request, RolloutStatus, RolloutStatus> = {
  type: rollOutType, id: ({ name }) => `${rolloutIdPrefix}${name}`,
  repeat: async (client, { workflowId, origin }, { name, ...input }) => {
    const handle = await startRollout(
      client, name, input, { workflowIdReusePolicy: 'REJECT_DUPLICATE', origin });
    const known = changeText((await new TemporalRollouts(client).status(name)).change);
    if (known === input.change) {
      return { handle: handle ?? outcomeHandle(client, workflowId), joined: handle === null };
    }
    throw new CodedError('input/invalid', `the rollout ${name} is for ${known}: use another name`);
  },
  progress: (client, id) => new TemporalRollouts(client).status(rolloutName(id)),
};
