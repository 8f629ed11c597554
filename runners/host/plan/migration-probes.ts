/**
 * Dry-run probes for a migration from or to this host; they change nothing. A link is loaded only
 * while no migration uses it, and a guest is probed only while it has no session. estimate.ts
 * evaluates the results.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError, failureReport } from '../../../contracts/failures.ts';
import type { FailureReport } from '../../../contracts/failures.ts';
import { codedErrorOf } from '../../../contracts/foreign-errors.ts';
import type { HostName, VmName } from '../../../contracts/identity.ts';
import type { MigrationPolicy, SessionOutcome, StepInput } from '../../../contracts/migration.ts';
import type {
  SourceProbe, PlanHostActivities, TargetProbe,
} from '../../../contracts/migration/plan.ts';
import { migrationWarnings } from '../../../contracts/migration/warnings.ts';
import { runningLocalDisks } from '../../../contracts/runner.ts';
import type { RunningVm } from '../../../contracts/runner.ts';
import type { GuestGauge, GuestReading } from '../../data-plane/probes.ts';
import { allocatedBytes } from '../../hypervisor/disk/allocation.ts';
import { resolveEndpoint } from '../addresses.ts';
import type { HostContext } from '../host-context.ts';
import { endpointOf, Route } from '../outgoing/route.ts';
import { readEntry } from '../migration/ledger-steps.ts';
import { observeTarget } from '../incoming/observe-target.ts';
import { refusals } from '../incoming/preflight.ts';
import type { OutgoingMigrations } from '../outgoing/outgoing-migrations.ts';
import type { IncomingMigrations } from '../incoming/incoming-migrations.ts';
import { LinkRates, type SeenRate } from './link-rates.ts';
import { estimateWithRange, type SeenLink } from './estimate.ts';

/** A guest's habits show in a few seconds; each page that it writes in them costs it a little. */
const watchMs = 3_000;
/** A VM that has just arrived is let go of by the sweep, once its move is settled. */
const arrivalMsMax = 10_000;
const arrivalPollMs = 200;

/**
 * Where the hosts are what is slow, a move gets this part of what bare lanes carry: its pages are
 * read, hashed and stored as well (docs/measurements/components.md).
 */
const movedPart = 0.7;

type ProbeInput = Parameters<PlanHostActivities['surveyMove']>[0];

export class MigrationProbes {
  readonly #context: HostContext;
  readonly #sources: OutgoingMigrations;
  readonly #targets: IncomingMigrations;
  readonly #rates = new LinkRates();

  constructor(
    { context, sources, targets }: {
      readonly context: HostContext; readonly sources: OutgoingMigrations;
        readonly targets: IncomingMigrations;
    },
  ) {
    this.#context = context;
    this.#sources = sources;
    this.#targets = targets;
  }

  /** See PlanHostActivities. What can't be measured is a gap, not a failure. */
  async source({ vm, target, running, policy }: ProbeInput): Promise<SourceProbe> {
    const gaps: FailureReport[] = [];
    const tried = async <T>(work: Promise<T>): Promise<T | null> => {
      try {
        return await work;
      } catch (error) {
        const { code, detail } = codedErrorOf(error);
        gaps.push(failureReport(code, detail));
        return null;
      }
    };
    // One after the other: the guest would be slower while the link is filled.
    const link = await tried(this.#link(target, policy));
    const reading = await tried(this.#watch(vm, running));
    const diskBytes = await tried(this.#diskBytes(running));
    const { engine, forecasts } = this.#context;
    return estimateWithRange({ policy, reading, diskBytes, link, gaps }, engine.forecast,
      (ms) => forecasts.path(target).forecast(ms));
  }

  /** See PlanHostActivities. */
  async target(
    { vm, running }: StepInput & { readonly running: RunningVm },
  ): Promise<TargetProbe> {
    const { facts, host, ledger, world, baselines } = this.#context;
    const [entry, hosts, kept] = await Promise.all([
      readEntry(world, vm), ledger.listHosts(), baselines.list(),
    ]);
    const found = refusals(running, facts, await observeTarget(this.#context, running, entry));
    const isCordoned = hosts.some((one) => one.facts.name === host && one.cordoned);
    return {
      obstacles: [
        ...found.map(({ code, detail }) => failureReport(code, detail)),
        ...(isCordoned ? [failureReport('host/cordoned', host)] : []),
      ],
      warnings: migrationWarnings(running),
      keptBytes: kept.filter((file) => file.vm === vm)
        .reduce((sum, { heldBytes }) => sum + heldBytes, 0),
    };
  }

  /** Records an outgoing migration's throughput for later estimates. */
  noteMove(
    { vm, target, policy }: StepInput & { readonly policy: MigrationPolicy },
    outcome: SessionOutcome,
  ): void {
    this.#context.forecasts.migrated(vm, outcome);
    const isLimited = policy.bandwidthBytesPerSecond > 0 || policy.sharePercent !== undefined;
    this.#rates.noteMove({ target, outcome, isLimited, nowMs: this.#context.world.nowMs() });
  }

  async #link(target: HostName, { laneCount, transport }: MigrationPolicy): Promise<SeenLink> {
    const { engine, ledger, world } = this.#context;
    const earlier = (seen: SeenRate | null, why: CodedError): SeenLink => {
      if (seen === null) throw why;
      return { ...seen, from: 'earlier', ageMs: world.nowMs() - seen.atMs, openMs: 0 };
    };
    if (this.#sources.count > 0) {
      return earlier(this.#rates.of(target, world.nowMs()),
        new CodedError('link/refused', 'the link is not probed during an outgoing migration'));
    }
    const found = (await ledger.listHosts()).find(({ facts }) => facts.name === target);
    if (found === undefined) throw new CodedError('host/unknown', target);
    const route = new Route(this.#context, {
      target, endpoint: await resolveEndpoint(endpointOf(found.facts)), wanted: transport });
    try {
      await route.find();
      const { openMs, roundTripMs, holdsUp, bytesPerSecond: carried } = await engine.gaugeLink({
        ...route.lanes(), laneCount });
      const seen = {
        holdsUp, roundTripMs, bytesPerSecond: holdsUp ? carried : carried * movedPart };
      this.#rates.note(target, { ...seen, atMs: world.nowMs() });
      return { ...seen, openMs, from: 'measured', ageMs: 0 };
    } catch (error) {
      return earlier(this.#rates.of(target, world.nowMs()), codedErrorOf(error));
    }
  }

  async #watch(vm: VmName, running: RunningVm): Promise<GuestReading> {
    const until = this.#context.world.nowMs() + arrivalMsMax;
    while (this.#targets.has(vm) && this.#context.world.nowMs() < until) await sleep(arrivalPollMs);
    return this.#sources.gauges.watch(vm, () => this.#begin(vm, running));
  }

  /** In the VM's turn. A session's marks, and pages that a post-copy waits for, are not ours. */
  async #begin(vm: VmName, { vmmPid, memoryBytes }: RunningVm): Promise<GuestGauge> {
    const { host, world, hypervisor, engine } = this.#context;
    const entry = await readEntry(world, vm);
    const isOurs = entry?.phase === 'owned' && entry.owner === host;
    if (!isOurs || this.#sources.has(vm) || this.#targets.has(vm)) {
      throw new CodedError('migration/open', `${vm} is not at rest on ${host}`);
    }
    const [{ memoryPath }, pid] = await Promise.all([
      hypervisor.identity(vm), hypervisor.vmmPid(vm),
    ]);
    if (memoryPath === null || pid !== vmmPid) {
      throw new CodedError('vm/not-running', `${vm} was restarted`);
    }
    return engine.gaugeGuest({ vmmPid, memoryPath, memoryBytes, durationMs: watchMs });
  }

  async #diskBytes(running: RunningVm): Promise<number> {
    const disks = runningLocalDisks(running);
    if (disks.length === 0) return 0;
    const { qmp } = await this.#context.hypervisor.monitor(running.name);
    return await allocatedBytes(qmp, disks.map(({ name }) => name))
      ?? disks.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  }
}
