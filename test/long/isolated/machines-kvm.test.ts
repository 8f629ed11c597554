/**
 * The full tier: a protected VM under KVM migrates between two machines with kernels of their own,
 * which reboot and lose their power. Each case begins wherever the VM is, so `-t` can select any.
 */
import { randomUUID } from 'node:crypto';
import { appendFileSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest';
import type { FaultPoint } from '../../../contracts/fault-points.ts';
import type { RedisWriter } from '../../../lab/client/redis-writer.ts';
import { runningCopiesMax } from '../../../lab/machines/emulated/cpu-log.ts';
import type { EmulatedMachine } from '../../../lab/machines/emulated/emulated-machine.ts';
import { cacheDirectory } from '../../../lib/installation.ts';
import type { UploadStep } from '../../support/kvm/held-store.ts';
import { KvmStage, vm } from '../../support/kvm/kvm-stage.ts';
import { describeWith, missingForLab, missingPrograms } from '../../support/lab-needs.ts';

const [raiseMsMax, caseMsMax] = [3_600_000, 1_800_000];
const evidence = join(cacheDirectory, 'log/machines-kvm');
const missing = [...missingForLab(), ...missingPrograms('mmdebstrap', 'micromamba', 'xz', 'debugfs')];

type Side = 'source' | 'target';
/** `copying` is not held: the target's VMM waits, and the switchover is far off. */
type Step = FaultPoint | 'copying';
interface Cut {
  readonly of: readonly Side[];
  readonly at: Step;
  /** While the target is off, the source loses its power at this step of a recovery point. */
  readonly thenSourceAt?: UploadStep;
  /** Whether the only image that may run loses its power, so that the guest must boot. */
  readonly boots: boolean;
  /** Absent where the workflow may try again or give up. */
  readonly endsOn?: Side;
}

/**
 * A boot takes minutes, so most cases cut both machines and let them boot together. After the first
 * one, both runners accept fault points without a restart.
 */
const cuts: readonly Cut[] = [
  { of: ['target'], at: 'copying', thenSourceAt: 'half-sent', boots: true },
  { of: ['source', 'target'], at: 'target/cont/before', boots: true, endsOn: 'target' },
  { of: ['target'], at: 'source/copy-disk/after', thenSourceAt: 'stored', boots: true },
  { of: ['source', 'target'], at: 'target/commit/after', boots: true, endsOn: 'source' },
  { of: ['source', 'target'], at: 'source/release/before', boots: true, endsOn: 'target' },
  { of: ['source', 'target'], at: 'source/stop/after', boots: true },
  { of: ['target'], at: 'target/commit/after', boots: false },
  { of: ['source'], at: 'target/cont/before', boots: false, endsOn: 'target' },
];

let stage: KvmStage;
/** The source is the machine that has the VM when a case begins. */
let sides: Readonly<Record<Side, EmulatedMachine>>;
let writer: RedisWriter;
let bootId: string;

function record(result: object): void {
  const line = JSON.stringify({ at: new Date(), case: expect.getState().currentTestName, ...result });
  console.info(line);
  appendFileSync(join(evidence, 'results.jsonl'), `${line}\n`);
}

/**
 * An emulated CPU looks like a slow network and is slow to compress. Its runner also stalls for
 * seconds, which ends a verification after the resume but not one before it.
 */
const migrate = (): Promise<Record<string, unknown>> => stage.tier.control.novacron(`migrate ${vm} \
  --to ${sides.target.name} --mode datacenter --lanes 1 --downtime-budget 30s \
  --exactness before-resume --watch`);

/** Starts a migration and waits until it is at the step. */
async function migrateUntil(step: Step) {
  const holder = sides[step.startsWith('source/') ? 'source' : 'target'];
  const armed = step === 'copying' ? null : await stage.tier.arm(holder.name, step, vm);
  const [result, release] = [migrate(), (): void => armed?.release()];
  const reached = armed?.reached ?? holder.run(
    `until [ -S /var/lib/novacron/vms/${vm}/run/incoming.sock ]; do sleep 2; done`).then(() => true);
  try {
    expect(await Promise.race([reached, result]), `reaching ${step}`).toBe(true);
  } catch (error) {
    release();
    throw error;
  }
  return { result, release };
}

async function cutPower(machine: EmulatedMachine, at: string): Promise<void> {
  await machine.cutPower();
  record({ cut: machine.name, step: at });
}

/** The newest point is whole, and has every write that was acknowledged before its instant. */
async function expectPointHolds(instantOf: (capturedAtMs: number) => number): Promise<number> {
  const { point, keys } = await stage.newestPoint();
  const due = stage.ackedKeys(instantOf(point.capturedAtMs));
  expect(due.filter((key) => !keys.has(key)), `writes that point ${point.sequence} lacks`).toEqual([]);
  return due.length;
}

/** Waits for the VM, and checks all that must hold after any case. */
async function expectWhole({ boots, endsOn }: Pick<Cut, 'boots' | 'endsOn'>, told: Record<string, unknown>) {
  const status = await stage.witness();
  const owner = await stage.owner();
  if (!boots) await stage.untilMoreWrites(writer);
  const lostWrites = await stage.lostWrites();
  const askedAtMs = Date.now();
  await stage.tier.control.run(`novacron backup ${vm}`);
  const writesInBackup = await expectPointHolds(() => askedAtMs);
  // Last, so that a host which has just booted has had time to start a copy by mistake.
  const other = Object.values(sides).find(({ name }) => name !== owner)!;
  const otherVmms = await other.run('grep -ls ^qemu-system /proc/[0-9]*/comm || :');
  const runs = await stage.tier.cpuLog.takeRuns();
  const seen = {
    lostWrites, otherVmms, runningCopiesMax: runningCopiesMax(runs),
    runsOn: runs.at(-1)?.machine, boots: status.bootId !== bootId,
    selfCheckFailures: status.selfCheckFailures,
  };
  record({ ...told, source: sides.source.name, ackedWrites: stage.ackedKeys().length, ...seen, runs });
  expect(seen).toEqual({ lostWrites: 0, otherVmms: '', runningCopiesMax: 1, runsOn: owner, boots, selfCheckFailures: 0 });
  if (endsOn !== undefined) expect(owner).toBe(sides[endsOn].name);
  if (told['outcome'] === 'completed') expect(owner).toBe(sides.target.name);
  expect(told['toldRunsOn'] ?? owner).toBe(owner);
  expect(writesInBackup).toBeGreaterThan(0);
}

const toldOf = (
  { outcome, runsOn, failure, compensationFailures, warnings, exactness }: Record<string, unknown>,
) => ({ outcome, toldRunsOn: runsOn, failure, compensationFailures, warnings, exactness });

/** Converts a time of that machine's clock to the earliest that it can be on ours. */
async function clockOf(machine: EmulatedMachine): Promise<(ms: number) => number> {
  const askedAtMs = Date.now();
  const aheadMsMax = Number(await machine.run('date +%s%3N')) - askedAtMs;
  return (ms) => ms - aheadMsMax;
}

describeWith('machines with KVM', missing, () => {
  beforeAll(async () => {
    rmSync(evidence, { recursive: true, force: true });
    mkdirSync(evidence, { recursive: true });
    stage = await KvmStage.raise();
    await stage.tier.formCluster();
    await stage.createVm();
  }, raiseMsMax);

  afterAll(async () => {
    await stage.tier.keepLogs(evidence).finally(() => stage.lower());
  });

  beforeEach(async () => {
    await stage.tier.powerOn();
    const { h2, h3 } = stage.tier.hosts;
    sides = await stage.owner() === 'h2' ? { source: h2, target: h3 } : { source: h3, target: h2 };
    ({ bootId } = await stage.witness());
    writer = await stage.startWriter();
  }, caseMsMax);

  afterEach(() => stage.tier.keepLogs(evidence));

  it('migrate a running VM, and verify its memory', async () => {
    const result = await migrate();
    await expectWhole({ boots: false, endsOn: 'target' }, result);
    expect(result).toMatchObject({
      outcome: 'completed', engine: 'direct', exactness: { kind: 'exact', wrongPageCount: 0 } });
  }, caseMsMax);

  it('show a second running guest to the observer', async () => {
    await sides.target.run(`timeout 10 qemu-system-x86_64 -accel kvm -nodefaults -display none \\
      || [ $? = 124 ]`);
    await stage.untilMoreWrites(writer);
    const runs = await stage.tier.cpuLog.takeRuns();
    expect(runningCopiesMax(runs)).toBe(2);
    expect(new Set(runs.map(({ machine }) => machine))).toEqual(new Set(['h2', 'h3']));
  }, caseMsMax);

  it('shut the guest down at a reboot, and boot it again', async () => {
    await sides.source.run('systemctl start novacron-guests');
    await sides.source.shutDown();
    await sides.source.untilLogged(/db: powered-off/);
    await sides.source.boot('with-udev');
    await stage.tier.powerOn();
    await expectWhole({ boots: true, endsOn: 'source' }, {});
    expect(await sides.source.run('systemctl list-units --failed --no-legend')).toBe('');
  }, caseMsMax);

  for (const cut of cuts) {
    const { of, at, thenSourceAt } = cut;
    const more = thenSourceAt === undefined ? '' : `, then of source when a point is ${thenSourceAt}`;
    it(`lose nothing in a power cut of ${of.join(' and ')} at ${at}${more}`, async () => {
      const [unflushed, clock] = [randomUUID(), await clockOf(sides.source)];
      const hit = thenSourceAt === undefined ? of.map((side) => sides[side]) : Object.values(sides);
      await Promise.all(hit.map((machine) => machine.run(`echo ${unflushed} >${unflushed}`)));
      const { result, release } = await migrateUntil(at);
      await Promise.all(of.map((side) => cutPower(sides[side], at)));
      release();
      if (thenSourceAt !== undefined) {
        const booted = sides.target.boot();
        await stage.store.hold(thenSourceAt);
        await cutPower(sides.source, `point ${thenSourceAt}`);
        await Promise.all([booted, sides.source.boot()]);
      }
      const [writesInPoint] = await Promise.all([expectPointHolds(clock), stage.tier.powerOn()]);
      // A cut that loses nothing would prove nothing.
      for (const machine of hit) {
        expect.soft(await machine.run(`cat ${unflushed} 2>/dev/null || :`), machine.name).toBe('');
      }
      await expectWhole(cut, { ...toldOf(await result), writesInPoint });
    }, caseMsMax);
  }
});
