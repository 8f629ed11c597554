/**
 * A migration to, from or between clouds (docs/models/VmCloud.tla): disk rounds, a shutdown, the
 * last round and an isolated boot. The point of no return is the ledger's Settle, which follows the
 * health check.
 */
import { condition, patched } from '@temporalio/workflow';
import { captureRunOf } from '../../contracts/cloud/activities.ts';
import type { CloudVm } from '../../contracts/cloud/adapter.ts';
import { healthTextOf } from '../../contracts/cloud/guest.ts';
import { cloudMoveOptions } from '../../contracts/cloud/move.ts';
import type { CloudMoveOptions, CloudMovePlan } from '../../contracts/cloud/move.ts';
import { addressesOf } from '../../contracts/cloud/ownership.ts';
import type { CloudEvent } from '../../contracts/cloud/ownership.ts';
import { isCloudName } from '../../contracts/cloud/places.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import { failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import type { MigrationOutcome } from '../../contracts/migration.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { restoredSpec } from '../../contracts/recovery/restore.ts';
import type { PointSource } from '../../contracts/recovery/restore.ts';
import { followNames } from '../dns/follow-names.ts';
import { codedFailure, failureOf, ReportedFailure } from '../failure-of.ts';
import type { MigrationRun } from '../migration/migration-run.ts';
import { patches } from '../patches.ts';
import { alreadyOnTarget, unknownStats } from '../policy/outcome.ts';
import { restoreSteps } from '../step-options.ts';
import { shutDown } from '../vm/shut-down.ts';
import { claim, confirmSource } from './claims.ts';
import { DiskRounds } from './copy-rounds.ts';
import { releaseSource, undoAbandoned, undoMove } from './end-move.ts';
import type { MovingVm } from './end-move.ts';
import { launchAnyType, prepareLaunch, removeAllButPoints, withType } from './launch.ts';
import { MovingGuest } from './move-guest.ts';
import { firmwareOf, planCloudMove, total } from './plan-move.ts';
import { recordRun } from './runs.ts';
import {
  asHost, cloudLedger, cloudSteps, firstCloudSteps, newRun, persist, readEntry, sourceHostSteps,
} from './steps.ts';

/** After this a guest that ignores the power button is powered off. */
const graceMs = 300_000;

/** The new VM, healthy and still isolated. */
interface Arrival {
  readonly instance: CloudVm | null;
  readonly connect: () => Promise<unknown>;
}

export function migrateWithCloud(run: MigrationRun): Promise<MigrationOutcome> {
  run.hasSession = false;
  return new CloudMigration(run).outcome();
}

class CloudMigration {
  readonly #run: MigrationRun;
  readonly #options: CloudMoveOptions;
  readonly #name = newRun('move');
  /** The entry after this move's last event; null before the first. */
  #moving: MovingVm | null = null;
  #epochBefore = 0;

  constructor(run: MigrationRun) {
    this.#run = run;
    this.#options = run.input.cloud ?? cloudMoveOptions.parse({});
  }

  async outcome(): Promise<MigrationOutcome> {
    const run = this.#run;
    const startedAtMs = Date.now();
    try {
      const guest = new MovingGuest(await this.#open(), this.#moving!.spec, this.#name);
      const rounds = new DiskRounds(run, this.#moving!.cloudMove, this.#moving!, guest);
      run.enter('copy-disk', null);
      await rounds.copyLive();
      const stoppedAtMs = Date.now();
      const stopWarnings = await this.#stopSource();
      const point = await rounds.copyLast();
      const { plan } = guest;
      const source = await this.#confirmSource();
      const { instance, connect } = isCloudName(plan.to)
        ? await this.#launch(plan.to, plan, rounds)
        : await this.#boot(plan.to, plan, rounds, point);
      if (source !== 'deleted') await this.#confirmSource();
      await this.#settle(plan, instance);
      const unconnected = await this.#connect(plan, connect);
      const [downtimeMs, totalMs] = [Date.now() - stoppedAtMs, Date.now() - startedAtMs];
      run.enter('release', null);
      const warnings = unconnected !== null ? [unconnected] : [
        ...await followNames(rounds.spec),
        ...await releaseSource(this.#moving!, (what) => run.waitFor(what)),
      ];
      const { cost } =
        plan.nextChoices?.find((one) => one.instanceType === instance?.instanceType) ?? plan;
      const { count, changedBytes, bytesSent } = rounds;
      return {
        ...run.names, kind: 'completed', source: asHost(plan.from), digest: '',
        warnings: [...stopWarnings, ...warnings, ...run.leftBehind],
        epochBefore: this.#epochBefore, epochAfter: this.#moving!.epoch,
        figures: {
          ...unknownStats, totalMs, downtimeMs, rounds: count, bytesOnWire: bytesSent,
          diskBytesSent: bytesSent, convergence: 'shutdown and boot',
        },
        cloud: { instance, changedBytes, bytesSent, cost, notes: plan.notes },
      };
    } catch (error) {
      return this.#undo(failureOf(error));
    }
  }

  async #record(event: CloudEvent): Promise<void> {
    this.#moving = await cloudLedger.recordCloudEvent(event) as MovingVm;
  }

  get #ofMove() {
    return { vm: this.#run.input.vm, run: this.#name };
  }

  /** Reads the VM, after undoing a move of it that has lost its workflow. */
  async #locate(): Promise<{ entry: VmEntry; repositories: readonly string[] }> {
    const run = this.#run;
    const read = () => run.interruptible(() => cloudLedger.readCloudVm({ vm: run.input.vm }));
    let found = await read();
    if (found.isAbandoned || found.entry.cloudMove?.migration === run.migration) {
      await undoAbandoned(found.entry as MovingVm,
        { kind: 'wait', waitFor: (what) => run.waitFor(`an earlier move: ${what}`) });
      found = await read();
    }
    const { cloud, owner, epoch, spec } = found.entry;
    run.status.source = cloud === undefined ? owner : asHost(cloud.cloud);
    const diskBytes = total(spec.disks.map(({ sizeBytes }) => sizeBytes));
    run.status.size = { memoryBytes: 0, diskBytes };
    this.#epochBefore = epoch;
    return found;
  }

  async #open(): Promise<CloudMovePlan> {
    const run = this.#run;
    const { vm, target: to } = run.input;
    run.enter('preflight', 'the ledger');
    const found = await this.#locate();
    const check = async (options: CloudMoveOptions): Promise<CloudMovePlan> => {
      const checked = await run.interruptible(() => planCloudMove(found, to, options));
      if (checked.obstacles[0] !== undefined) throw new ReportedFailure(checked.obstacles[0]);
      return checked;
    };
    run.enter('preflight', 'the checks of account, guest and cost');
    let plan = await check(this.#options);
    const { owner } = found.entry;
    if (this.#options.guest === 'prepare' && owner !== null && plan.guestCopy === undefined) {
      run.waitFor('the preparation of the guest');
      await run.interruptible(() => sourceHostSteps(owner).prepareGuest({ vm }));
      plan = await check({ ...this.#options, guest: 'check' });
    }
    run.enter('reserve', 'the ledger');
    await this.#record({
      kind: 'cloud-open', ...this.#ofMove, epoch: found.entry.epoch, migration: run.migration, to,
      repository: plan.repository,
    });
    if (found.entry.cloud !== undefined) {
      const { cloud, instance } = found.entry.cloud;
      await claim({ cloud, instance, isForMove: true });
      await recordRun({ cloud, run: captureRunOf(this.#name) });
    }
    if (isCloudName(to)) await recordRun({ cloud: to, run: this.#name });
    return plan;
  }

  async #stopSource(): Promise<readonly FailureReport[]> {
    const run = this.#run;
    await run.interruptible(async () => run.enter('switchover', 'the shutdown of the guest'));
    const { cloud } = this.#moving!;
    const isSourceMarked = cloud !== undefined && patched(patches.rechecksClaims)
      && await run.interruptible(
        () => claim({ cloud: cloud.cloud, instance: cloud.instance, isForMove: true }, cloudSteps));
    await this.#record(
      { kind: 'cloud-stop', ...this.#ofMove, ...(isSourceMarked && { isSourceMarked }) });
    const { vm, epoch, owner } = this.#moving!;
    if (cloud === undefined) return (await shutDown(owner!, { vm, epoch, graceMs })).warnings ?? [];
    await cloudSteps.stopInstance({ cloud: cloud.cloud, instance: cloud.instance });
    return [];
  }

  /** Without a source, going on could make a second copy, and undoing could delete the only one. */
  async #confirmSource(): ReturnType<typeof confirmSource> {
    const [run, moving] = [this.#run, this.#moving!];
    const source = await confirmSource(moving);
    if (source !== 'deleted') return source;
    run.isPaused = true;
    run.waitFor(`your decision: ${moving.cloud!.instance} was deleted, perhaps by a cluster that `
      + `took it. If no other cluster runs the VM: novacron migration resume ${moving.vm}. To `
      + `delete this copy: novacron migration cancel ${moving.vm}`);
    await run.interruptible(() => condition(() => !run.isPaused));
    return source;
  }

  #healthCheck({ guest }: CloudMovePlan) {
    const { healthText: text = healthTextOf(guest), bootTimeout: timeoutMs } = this.#options;
    this.#run.enter('verify', `${JSON.stringify(text)} on the console`);
    const failure = (seen: string) => codedFailure('cloud/unhealthy',
      `no ${JSON.stringify(text)} on the console within ${timeoutMs / 1_000} s: ${seen}`);
    return { text, timeoutMs, failure };
  }

  async #launch(cloud: CloudName, plan: CloudMovePlan, rounds: DiskRounds): Promise<Arrival> {
    const run = this.#run;
    run.waitFor(`the launch in ${cloud}`);
    const request = {
      key: { run: this.#name, name: plan.vm }, instanceType: plan.instanceType!,
      firmware: firmwareOf(rounds.spec), disks: rounds.uploaded,
    };
    const first = await prepareLaunch(cloud, request);
    await this.#record({ kind: 'cloud-commit', ...this.#ofMove, launch: JSON.stringify(first) });
    const nextTypes = plan.nextChoices?.map(({ instanceType }) => instanceType) ?? [];
    const { prepared, instance } = await launchAnyType(first, nextTypes, {
      launch: (one) => run.interruptible(() => cloudSteps.launchInstance({ cloud, prepared: one })),
      replace: async (failed, type) => {
        run.waitFor(`the launch as ${type}, because ${cloud} refused ${failed.instanceType}`);
        await run.interruptible(async () => {
          await cloudSteps.revokeInstance({ cloud, prepared: failed });
          await removeAllButPoints({ cloud, run: this.#name });
        });
        const next = await prepareLaunch(cloud, withType(request, type));
        const [revoked, launch] = [JSON.stringify(failed), JSON.stringify(next)];
        await this.#record({ kind: 'cloud-recommit', ...this.#ofMove, revoked, launch });
        return next;
      },
    });
    await run.interruptible(() => claim({ cloud, instance: instance.id }, cloudSteps));
    const { failure, ...check } = this.#healthCheck(plan);
    const { passed, seen } = await run.interruptible(
      () => cloudSteps.awaitConsole({ cloud, instance: instance.id, ...check }));
    if (!passed) throw failure(seen);
    return { instance, connect: () => firstCloudSteps.connectInstance({ cloud, prepared }) };
  }

  async #boot(
    host: HostName, plan: CloudMovePlan, rounds: DiskRounds, source: PointSource,
  ): Promise<Arrival> {
    const run = this.#run;
    const [steps, spec] = [restoreSteps(host), restoredSpec(rounds.spec)];
    run.waitFor(`the start on ${host}`);
    await this.#record({ kind: 'cloud-commit', ...this.#ofMove, spec });
    const step = { version: 1, vm: plan.vm, epoch: this.#moving!.epoch } as const;
    await steps.restoreVmFiles({ ...step, spec, source, replaceKey: this.#name });
    run.checked((await steps.startVm(step)).warnings);
    const { text, timeoutMs, failure } = this.#healthCheck(plan);
    const { passed, detail } = await run.interruptible(
      () => steps.runHealthCheck({ vm: plan.vm, check: { console: text }, timeoutMs }));
    if (!passed) throw failure(detail);
    // Starting a running VM opens its NICs.
    return { instance: null, connect: () => steps.startVm(step) };
  }

  async #settle({ to, guest }: CloudMovePlan, instance: CloudVm | null): Promise<void> {
    const run = this.#run;
    if (run.cancelledBy !== null) throw codedFailure('migration/cancelled', run.cancelledBy);
    run.status.pointOfNoReturnPassed = true;
    run.enter('settle', 'the ledger');
    await cloudLedger.recordCloudEvent({
      kind: 'cloud-settle', ...this.#ofMove, cloud: instance && {
        cloud: to as CloudName, instance: instance.id, instanceType: instance.instanceType,
        ...addressesOf(instance), run: this.#name, guest,
      },
    });
  }

  /** Returns a warning if the operator has moved the VM on, or given it up, in the meantime. */
  async #connect(
    { vm, from, to }: CloudMovePlan, connect: Arrival['connect'],
  ): Promise<FailureReport | null> {
    const giveUp = isCloudName(to) ? 'cloud release' : 'vm delete';
    const failure = await persist(connect, {
      onFailure: ({ code, detail }) => this.#run.waitFor(`the network of the new VM (${code}: ${
        detail}); another move of ${vm} ends the wait, as does novacron ${giveUp} ${vm}`),
      isNeeded: async () => {
        const entry = await readEntry(vm);
        return isCloudName(to) ? entry?.cloud?.run === this.#name : entry?.owner === to;
      },
    });
    return failure && {
      ...failure, detail: `${vm} got no network, and ${from} was not cleaned up: ${failure.detail}`,
    };
  }

  async #undo(failure: FailureReport): Promise<MigrationOutcome> {
    const run = this.#run;
    if (failure.code === 'migration/same-host' && run.input.sameHost === 'succeed') {
      return alreadyOnTarget(run.names, this.#epochBefore);
    }
    if (this.#moving !== null) run.enter('compensating', 'the ledger');
    const waitFor = (what: string): void => run.waitFor(what);
    const { isRunning, failures: compensationFailures } = this.#moving === null
      ? { isRunning: failure.code !== 'vm/not-running', failures: [] }
      : await undoMove(this.#moving, { kind: 'wait', waitFor }).catch((error: unknown) => ({
        isRunning: false,
        failures: [failureReport('ownership/refused', `not undone: ${failureOf(error).detail}`)],
      }));
    const { names, cancelledBy } = run;
    return failure.code === 'migration/cancelled' && isRunning
      ? { ...names, kind: 'cancelled', by: cancelledBy ?? failure.detail, compensationFailures }
      : { ...names, kind: 'failed', failure, compensationFailures,
        runsOn: isRunning ? names.source : null };
  }
}
