/**
 * One run of a scenario, in which one answer is given at every call that has not had it yet.
 *
 * A run for each pair would take hours. So a failure reaches the workflow only once for each state
 * that its activity can leave behind, and the run is undisturbed from there. Otherwise the activity
 * is repeated, as it is when Temporal loses a worker's report, and the run goes on to the next call.
 */
import { asyncLocalStorage } from '@temporalio/activity';
import type { ApplicationFailure, Context } from '@temporalio/activity';
import type { CloudFinding } from '../../../contracts/cloud/adapter.ts';
import type { CloudProvider } from '../../../contracts/cloud/config.ts';
import { failureFields } from '../../../contracts/failures.ts';
import type { RequestFault, WireRequest } from '../../../lab/cloud/test-cloud.ts';
import { isFromAdapter } from './answers.ts';
import type { Answer } from './answers.ts';
import { clock } from './clock.ts';
import type { Scenario } from './scenarios.ts';
import { Stage } from './stage.ts';
import { useWorker } from './workflow-runtime.ts';

export interface Call {
  /** The activity, the operation, and the activity's last change before it. */
  readonly id: string;
  readonly operation: string;
  readonly isRead: boolean;
}

export interface Disturbance {
  readonly answer: Answer;
  /** The trial takes out the calls that it has reached. */
  readonly untried: Set<string>;
  /** The states in which the workflow has met a failure. The trial adds its own. */
  readonly failedStates: Set<string>;
}

const attemptMsMax = 3 * 3_600_000;
const requestCountMax = 10_000;
const attemptCountMax = 300;
/** Just below the adapters' default `listingLagMs`. */
const lagging = { lagMs: 8_000, pageSize: 2 };
/** Shorter pauses would only repeat the same question and get the same answer. */
const [promptPauseMsMin, laggingPauseMsMin] = [5_000, 1_000];
const cleanUpSteps = /^(revokeInstance|sweepRun|listResources)$/;
/** They only read the account's settings, which are the same in every run. */
const surveySteps = /^(surveyCloud|checkAccount)$/;
const surveys = new Map<string, unknown>();
const never = (): Promise<never> => new Promise(() => undefined);

const isRead = (operation: string, { method, url, body }: WireRequest): boolean =>
  /GET|HEAD/.test(method) || /^(Describe|Get)|testIam|retrieve/.test(operation)
  || /DryRun=true|snap-0{17}/.test(url.href + body.toString('latin1', 0, 2_000));

/** A survey and a health check return their failures. */
function failureIn(end: PromiseSettledResult<unknown>) {
  if (end.status === 'rejected') return end.reason as ApplicationFailure;
  const { findings: [found] = [], passed } = (end.value ?? {}) as { findings?: CloudFinding[]; passed?: boolean };
  if (found !== undefined) return failureFields(`cloud/${found.kind}`, found.detail);
  return passed === false ? failureFields('cloud/not-yet', 'unhealthy') : null;
}

export class Trial {
  readonly calls = new Map<string, Call>();
  /** Each broken rule, with the call that had last been disturbed. */
  readonly breaches = new Map<string, string>();
  readonly #scenario: Scenario;
  readonly #disturbance: Disturbance | null;
  readonly #end = new AbortController();
  readonly #givenUp = Promise.withResolvers<void>();
  readonly #scheduled: string[] = [];
  #stage!: Stage;
  #phase: 'set-up' | 'lead-in' | 'disturbed' | 'calm' = 'set-up';
  #step = { label: '', lastChange: 'start' };
  #attempt = { startedAtMs: clock.now(), hits: [] as Call[] };
  #attemptCount = 0;
  #lastHit = 'no fault';
  /** The activity whose failure has reached the workflow. */
  #failedStep: string | null = null;

  constructor(scenario: Scenario, disturbance: Disturbance | null) {
    [this.#scenario, this.#disturbance] = [scenario, disturbance];
  }

  async run(provider: CloudProvider): Promise<this> {
    this.#stage = await Stage.open(provider, this.#end.signal);
    this.#stage.cloud.faults.onRequest = (...request) => this.#onRequest(...request);
    useWorker(this);
    try {
      await Promise.race([this.#play(), this.#givenUp.promise]);
    } catch (error) {
      this.#breach(`it throws: ${(error as Error).stack}`);
    }
    this.#end.abort();
    this.#stage.cloud.advanceClock(lagging.lagMs);
    await this.#stage.cloud.stop();
    return this;
  }

  async #play(): Promise<void> {
    const [stage, scenario] = [this.#stage, this.#scenario];
    clock.pauseMsMin = promptPauseMsMin;
    await scenario.setUp?.(stage);
    if (this.#disturbance?.answer.lists === 'lagging') {
      Object.assign(stage.cloud.faults, lagging);
      clock.pauseMsMin = laggingPauseMsMin;
    }
    this.#phase = 'lead-in';
    let surprise = await scenario.run(stage);
    this.#phase = 'calm';
    stage.cloud.faults.lagMs = 0;
    if (this.#failedStep !== null) surprise = scenario.isRepeated ? await scenario.run(stage) : null;
    // Only a clean-up that has failed may leave work for the operator. A source's begins with its mark.
    const isSourceKept = this.#failedStep === 'confirmClaim'
      && [...stage.site.runs.values()].some(({ isSuperseded }) => isSuperseded);
    if (this.#failedStep === 'sweepRun' || isSourceKept) surprise ??= await stage.sweep();
    if (surprise !== null) this.#breach(`wrong outcome: ${JSON.stringify(surprise)}`);
    if (stage.site.entry !== null && stage.runningCount === 0 && this.#failedStep !== 'startInstance') {
      this.#breach('the VM runs nowhere');
    }
    for await (const breach of stage.breachesAtEnd()) this.#breach(breach);
  }

  #breach(rule: string): void {
    if (!this.breaches.has(rule)) this.breaches.set(rule, this.#lastHit);
  }

  #watch(): void {
    for (const breach of this.#stage.breachesNow()) this.#breach(breach);
    if (clock.now() - this.#attempt.startedAtMs < attemptMsMax && this.#attemptCount < attemptCountMax
      && this.#stage.cloud.requests.length < requestCountMax) return;
    this.#breach(`endless retry in ${this.#step.label}`);
    this.#givenUp.resolve();
  }

  #onRequest(operation: string, request: WireRequest): RequestFault | undefined {
    this.#watch();
    if (this.#phase !== 'disturbed' || !isFromAdapter(request)) return undefined;
    const { label, lastChange } = this.#step;
    const call = { id: `${label}: ${operation} after ${lastChange}`, operation, isRead: isRead(operation, request) };
    this.calls.set(call.id, call);
    const answer = this.#answerTo(call);
    if (!call.isRead && answer?.when !== 'before') this.#step.lastChange = operation;
    return answer?.fault(request);
  }

  #answerTo(call: Call): Answer | null {
    if (this.#disturbance === null) return null;
    const [{ answer, untried }, { hits }] = [this.#disturbance, this.#attempt];
    if (!untried.delete(call.id)) {
      const isRepeat = hits.some(({ operation }) => operation === call.operation);
      const isHit = { 'nowhere': false, 'to-repeats': isRepeat, 'to-all': hits.length > 0 }[answer.spreads];
      return isHit ? answer : null;
    }
    hits.push(call);
    this.#lastHit = call.id;
    return answer;
  }

  /** Whether this step's requests are still to be listed or disturbed. After a failure they are all sent. */
  #needsRequests(): boolean {
    if (this.#phase !== 'disturbed') return this.#phase === 'calm';
    return this.#disturbance === null
      || [...this.#disturbance.untried].some((id) => id.startsWith(`${this.#step.label}:`));
  }

  schedule(name: string, input: unknown): () => Promise<unknown> {
    if (this.#end.signal.aborted) return never;
    if (this.#phase === 'lead-in' && name === (this.#scenario.from ?? name)) this.#phase = 'disturbed';
    if (this.#phase !== 'set-up') this.#scheduled.push(name);
    this.#step = { label: `${name} ${this.#scheduled.filter((one) => one === name).length}`, lastChange: 'start' };
    this.#attempt = { startedAtMs: clock.now(), hits: [] };
    const info = { heartbeatDetails: undefined as unknown };
    const context = {
      info, cancellationSignal: this.#end.signal, cancelled: never(),
      heartbeat: (details: unknown) => { info.heartbeatDetails = details; },
    } as unknown as Context;
    const activity = this.#stage.activities[name];
    if (activity === undefined) this.#breach(`the campaign's site lacks the activity ${name}`);
    if (surveySteps.test(name) && !this.#needsRequests()) {
      const question = JSON.stringify([name, input]);
      return async () => {
        if (!surveys.has(question)) surveys.set(question, await asyncLocalStorage.run(context, activity!, input));
        return surveys.get(question);
      };
    }
    return async () => {
      if (this.#phase !== 'set-up' && cleanUpSteps.test(name)) await this.#stage.backUp();
      for (;;) {
        this.#attempt = { startedAtMs: clock.now(), hits: [] };
        this.#attemptCount += 1;
        const [end] = await Promise.allSettled([asyncLocalStorage.run(context, async () => activity!(input))]);
        this.#watch();
        if (!this.#isReported(name, end)) continue;
        if (end.status === 'rejected') throw end.reason;
        return end.value;
      }
    };
  }

  #isReported(name: string, end: PromiseSettledResult<unknown>): boolean {
    const [failure, { hits }] = [failureIn(end), this.#attempt];
    if (failure?.type === 'internal') this.#breach(`${name} has a defect: ${failure.message}`);
    if (failure === null || this.#disturbance === null || hits.length === 0) return true;
    const { answer, failedStates } = this.#disturbance;
    // Temporal does not retry a returned failure, so only an outage excuses one.
    const isFinal = failure.nonRetryable || (end.status === 'fulfilled' && answer.spreads === 'nowhere');
    if (!isFinal) return false;
    if (hits.every(({ operation }) => answer.passes(operation))) {
      this.#breach(`a passing error ends ${name}: ${failure.message}`);
    }
    // After a launch, the cause decides whether another type is tried.
    const state = `${this.#step.label} ${this.#step.lastChange} ${name === 'launchInstance' ? failure.type : ''}`;
    if (failedStates.has(state)) return false;
    failedStates.add(state);
    [this.#phase, this.#failedStep] = ['calm', name];
    return true;
  }
}
