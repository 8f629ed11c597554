/** One recovery with a fault. The lab acts as the operator, and repeats a command that fails. */
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { exitCodes } from '../../../cli/exit-codes.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { recoveryTiming, type RecoveryRow } from '../../../contracts/recovery/recovery.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { readCopy } from '../../../runners/host/recovery/copy-record.ts';
import { restoreRecordPath } from '../../../runners/hypervisor/disk/restore-record.ts';
import type { OutsideClient } from '../../client/outside-client.ts';
import { repository, type Reply } from '../../scenarios/dr/recovery-sites.ts';
import { Beacons } from '../beacons.ts';
import { greet } from '../guests.ts';
import { withoutFolders } from '../results.ts';
import { StepClock } from '../step-clock.ts';
import { within } from '../waiting.ts';
import { vmmsBelow, Watch, type Copies } from '../watch.ts';
import type { RunPlan } from './cells.ts';
import { cutPower, injectFault, type Undo } from './inject.ts';
import { awaitPoint, planName, settleMsMax, type RecoveryStage, type Side } from './stage.ts';
import { judgeRecovery } from './verdict.ts';
import type { Attempt, RecoveryEvidence, RecoveryVerdict } from './verdict.ts';

const commandMsMax = 300_000;
const attemptCountMax = 3;
const writeEveryMs = 100;
const settling = { timeoutMs: settleMsMax, intervalMs: 500 };

export interface RecoveryRecord extends RecoveryVerdict, Copies {
  /** The fault struck while the first command ran. */
  readonly took: boolean;
  readonly attempts: RecoveryEvidence['attempts'];
  readonly hadDisks: boolean;
  readonly ackedWrites: number;
  /** Also those after the point, whose loss the operator has accepted. */
  readonly missingWrites: number | null;
  readonly beaconCount: number;
  readonly wholeMs: number;
  readonly partsMs: Readonly<Record<string, number>>;
}

const hasVmm = ({ paths }: Side): boolean => vmmsBelow(paths.directory).length > 0;

/** Stands in for the result of a CLI that has ended without one. */
const crashReply = (error: unknown): Reply<{ vms?: RecoveryRow[] }> => ({
  ok: false, exitCode: exitCodes.internal, failure: { code: 'internal', detail: String(error) },
});

export class RecoveryRun {
  readonly #stage: RecoveryStage;
  readonly #plan: RunPlan;
  readonly #clock = new StepClock();

  constructor(stage: RecoveryStage, plan: RunPlan) {
    this.#stage = stage;
    this.#plan = plan;
  }

  async go(): Promise<RecoveryRecord> {
    const { sites: { labs }, guest, sides } = this.#stage;
    await using cleanUp = new AsyncDisposableStack();
    const outside = cleanUp.adopt(
      await greet(labs[1], guest.address, writeEveryMs), (client) => client.close());
    const watch = cleanUp.adopt(
      await Watch.begin({ lab: labs[1], labs, ...guest }), (one) => void one.end(null));
    const beacons = cleanUp.adopt(
      new Beacons(() => outside.probe()), async (one) => void await one.end());
    const { branch, reportedPointAtMs } = await this.#prepare(outside);
    const hadDisks = existsSync(sides[1].paths.directory);
    this.#clock.end('prepare');
    const undoLoss = await this.#lose();
    let returned: Promise<unknown> | undefined;
    const returnOldHost: Undo = () => returned ??= undoLoss();
    this.#clock.end('loss');
    const { took, attempts, mayStay } = await this.#recover(branch, returnOldHost);
    this.#clock.end('recovery');
    await returnOldHost();
    const end = await this.#settle(outside, attempts.at(-1)?.isSealed ?? false);
    const [copies, { count: beaconCount, torn }] = [watch.end(null), await beacons.end()];
    this.#clock.end('check');
    const verdict = judgeRecovery(
      { loss: this.#plan.loss, attempts, mayStay, reportedPointAtMs, torn, ...copies, ...end });
    if (verdict.outcome === 'recovered') sides.reverse();
    return {
      ...verdict, ...copies, took, attempts, hadDisks, beaconCount,
      ackedWrites: (await outside.report()).ackedWrites,
      missingWrites: end.lostAtMs?.length ?? null,
      wholeMs: this.#clock.wholeMs, partsMs: this.#clock.partsMs,
    };
  }

  /** Ends once a reported point holds acknowledged writes, so that there is a promise to break. */
  async #prepare(outside: OutsideClient): Promise<{ branch: string; reportedPointAtMs: number }> {
    const { guest, guest: { vm }, sides: [from, to] } = this.#stage;
    const { fencing, keepsDisks } = this.#plan;
    const protection = async () => (await from.site.ledger.readVm(vm))?.protection;
    await outside.startWriting();
    if (!keepsDisks && await to.site.ledger.readVm(vm) !== null) {
      await to.site.run('vm', 'delete', vm, '--yes');
    }
    if ((await protection())?.fencing !== fencing) {
      await from.site.run('protect', vm, '--to', repository, '--fencing', fencing);
    }
    const hasWritten =
      await pollUntil(async () => (await outside.report()).ackedWrites >= 10, settling);
    const reportedPointAtMs = hasWritten && await awaitPoint(from, guest, Date.now());
    const branch = (await protection())?.branch;
    if (reportedPointAtMs !== null && branch !== undefined) return { branch, reportedPointAtMs };
    throw new CodedError('internal', `${vm} stored no point with writes before the fault`);
  }

  async #lose(): Promise<Undo> {
    const { sites, planFile, sides: [{ site }] } = this.#stage;
    if (this.#plan.loss === 'handover') {
      await site.run('handover', planFile);
      return async () => undefined;
    }
    const undo = await (this.#plan.loss === 'cut-off' ? sites.cutFromStore(site) : cutPower(site));
    // A write may still reach the store after a cut.
    await sleep(recoveryTiming.silenceMsMin + 2_000);
    return undo;
  }

  async #command(request: string): Promise<Omit<Attempt, 'isSealed'> | null> {
    const { planFile, sides: [, to] } = this.#stage;
    const { loss, fencing } = this.#plan;
    const consent = loss === 'handover' ? []
      : ['--yes', ...fencing === 'manual' ? ['--fence', 'its power is off'] : []];
    const command = to.site.attempt<{ vms?: RecoveryRow[] }>(
      'recover', planFile, '--request', request, ...consent);
    const reply = await within(command.catch(crashReply), commandMsMax);
    if (reply === null) return null;
    const { exitCode, failure, vms: [row] = [] } = reply;
    return {
      exitCode, code: failure?.code ?? null,
      detail: failure ? withoutFolders(failure.detail) : null,
      state: row?.state ?? null, pointAtMs: row?.survey?.pointTakenAtMs ?? null, hasVmm: hasVmm(to),
    };
  }

  async #recover(
    branch: string, returnOldHost: Undo,
  ): Promise<Pick<RecoveryRecord & RecoveryEvidence, 'took' | 'attempts' | 'mayStay'>> {
    const [stage, plan] = [this.#stage, this.#plan];
    const [request, ended] = [randomUUID(), new AbortController()];
    const [first, took] = await Promise.all([
      this.#command(request).finally(() => ended.abort()),
      injectFault({ stage, plan, returnOldHost, signal: ended.signal,
        workflowId: `recover/${planName}/${request}` }),
    ]);
    const mayStay = took && plan.victim === 'old-host';
    const attempts: (Attempt | null)[] = [];
    for (let said = first; ; said = await this.#command(randomUUID())) {
      const isSealed = (await stage.sites.branchesOf(stage.guest.vm))
        .some((one) => one.branch === branch && one.seal !== null);
      attempts.push(said && { ...said, isSealed });
      const isFinal = said === null || said.exitCode === exitCodes.ok
        || (mayStay && said.code === 'recovery/alive');
      if (isFinal || attempts.length === attemptCountMax) return { took, attempts, mayStay };
      // The last try leaves time for a refusal that rests on a recent write.
      if (attempts.length === attemptCountMax - 1) await sleep(recoveryTiming.silenceMsMin);
    }
  }

  /** Waits for what needs no command, and then reads the writes back. */
  async #settle(
    outside: OutsideClient, isSealed: boolean,
  ): Promise<Pick<RecoveryEvidence, 'servedBy' | 'lostAtMs' | 'unfinished'>> {
    const { guest, sides: [from, to] } = this.#stage;
    const owner = isSealed ? to : from;
    const waits = {
      'the old host has not saved and given up its copy': pollUntil(
        async () => !isSealed || (await readCopy(from.paths))?.state === 'saved', settling),
      'the disks are not filled':
        pollUntil(() => !existsSync(restoreRecordPath(owner.paths)), settling),
      'the VM stores no new point': awaitPoint(owner, guest, Date.now()),
    };
    const results = await Promise.all(Object.values(waits));
    const unfinished = Object.keys(waits).filter((_, index) => results[index] === null);
    const status = await outside.awaitAnswer(60_000);
    if (status === null || hasVmm(from) === hasVmm(to)) {
      return { servedBy: null, lostAtMs: null, unfinished };
    }
    const lostAtMs = await within(outside.lostWriteTimes(), settleMsMax);
    return { servedBy: hasVmm(to) ? 'new' : 'old', lostAtMs, unfinished };
  }
}
