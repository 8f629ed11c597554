/**
 * Failover of one VM on a shared volume, ten times: a whole host is killed under a guest that
 * writes; it is started elsewhere by itself. Measured from the kill to the first answer of its
 * service, and by parts; every write that was acknowledged before is read back. The host comes back each time:
 * nothing of it is accepted any more, and it is the target of the next round. At last it goes back.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { failoverRequest, lifecycleWorkflowId } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import { hostStateDirectory } from '../../lab/compose.ts';
import { powerOff, powerOn } from '../../lab/faults/inject/power.ts';
import { volumeProcesses, volumeProgram } from '../../lab/volumes.ts';
import { commandIn } from '../../lab/processes.ts';
import type { LabHost } from '../../lab/network/plan.ts';
import { failoverOutcome } from '../../client/temporal/lifecycle.ts';
import { medianOfKnown } from '../../lib/quantile.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { askOperator } from '../support/operator.ts';
import { MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';
import { untilServedAnew, untilWritten, writingClient } from '../support/outliving-guest.ts';

const roundCount = Number(process.env['NOVACRON_FAILOVERS'] ?? 10);
const volume = { name: 'kept', sizeBytes: 128 * mib };
/** What is promised; a round that takes longer fails. */
const answersMsMax = 30_000;

/** From the kill to the answer, ms: the four sum to it. */
interface OutsideParts {
  readonly detectMs: number;
  readonly decideMs: number;
  readonly startMs: number;
  readonly serviceMs: number;
}
const partNames = ['detectMs', 'decideMs', 'startMs', 'serviceMs'] as const;
const medianOf = (values: readonly number[]): number | null => medianOfKnown(values, 'upper');

describeInLab('failover of a VM on a shared volume', () => {
  let stage: MoveStage;
  let guest: StageGuest;
  const tookMs: number[] = [];
  const parts: OutsideParts[] = [];

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, volumes: [{ ...volume, vm: 'kept' }] });
    guest = await stage.guest({
      name: 'kept', octet: 190, failover: 'automatic', volume, outsideEveryMs: 20,
    });
    await guest.outside.close();
  }, stageMsMax);
  afterAll(async () => {
    console.info(JSON.stringify({
      rounds: tookMs.length, medianMs: medianOf(tookMs), worstMs: Math.max(...tookMs), tookMs,
      partsMedian: Object.fromEntries(partNames.map((name) =>
        [name, medianOf(parts.map((one) => one[name]))])),
      parts,
    }));
    await stage.lower();
  }, stageMsMax);

  it.each(Array.from({ length: roundCount }, (_, index) => index + 1))('round %i', async () => {
    const before = await stage.entry(guest.vm);
    const [old, next] = [await guest.host(), await guest.otherHost()];
    // Its connections end with the host: each round has a client of its own.
    const writing = await writingClient(guest);
    const { client } = writing;
    await untilWritten(writing);

    const [killedAtMs, killedAtWallMs] = [performance.now(), Date.now()];
    await powerOff(stage.lab, old);
    const { boot, read } = await untilServedAnew(writing);
    const answeredMs = Math.round(performance.now() - killedAtMs);
    tookMs.push(answeredMs);
    expect(read.lostWrites, 'acknowledged writes that are gone').toBe(0);
    expect(read.ackedWrites).toBeGreaterThan(20);
    const entry = await stage.untilOwned(guest.vm, 10_000);
    expect(entry).toMatchObject({
      owner: next.name, previous: old.name, epoch: before.epoch + 1,
      lastStarted: before.epoch + 1, diskHolder: next.name,
    });

    await powerOn(stage.lab, old);
    await expectRefused(old, before.epoch);
    await stage.expectClean(old, guest.vm, 30_000);
    expect((await stage.entry(guest.vm)).epoch).toBe(entry.epoch);
    expect((await client.awaitAnswer())?.bootId, 'it was not started twice').toBe(boot.bootId);
    await client.close();
    parts.push(await partsOf({ epoch: before.epoch, killedAtWallMs, answeredMs }));
    expect(answeredMs, 'from the kill to its answer, ms').toBeLessThanOrEqual(answersMsMax);
  }, 240_000);

  it('goes back to the host that had died, as a live move', async () => {
    const [now, before] = [await guest.host(), await guest.otherHost()];
    expect((await stage.entry(guest.vm)).previous).toBe(before.name);
    const { client, first } = await writingClient(guest);
    const { epoch } = await stage.entry(guest.vm);
    const said = await askOperator(stage, 'failover', guest.vm, '--revert', '--watch', '--json');
    expect(JSON.parse(said.trim().split('\n').at(-1) ?? '')).toMatchObject({
      ok: true, outcome: 'completed' });
    expect(await stage.untilOwned(guest.vm, 10_000)).toMatchObject({
      owner: before.name, previous: now.name, epoch: epoch + 1 });
    expect((await client.witness({ op: 'status' })).bootId).toBe(first.bootId);
    const read = await client.readBack();
    expect(read.lostWrites).toBe(0);
    expect(read.ackedWrites).toBeGreaterThan(0);
    await client.close();
    await stage.expectClean(now, guest.vm, 30_000);
  });

  /** What the product tells of its parts, beside what was seen from outside. */
  async function partsOf({ epoch, killedAtWallMs, answeredMs }: {
    epoch: number; killedAtWallMs: number; answeredMs: number;
  }): Promise<OutsideParts> {
    const outcome = await failoverOutcome(stage.client, { vm: guest.vm, epoch });
    if (outcome.kind !== 'completed' || outcome.parts === undefined) {
      throw new Error(`it tells no parts: ${JSON.stringify(outcome)}`);
    }
    const { detectMs: silentMs, decideMs, startMs, totalMs } = outcome.parts;
    expect(totalMs).toBe(silentMs + decideMs + startMs);
    const { startTime } = await stage.client.workflow.getHandle(
      lifecycleWorkflowId('failover', guest.vm, failoverRequest(epoch))).describe();
    const detectMs = startTime.getTime() - killedAtWallMs;
    // The last sign was a renewal before the kill; a second for a busy machine.
    expect(silentMs - detectMs).toBeGreaterThan(-1_000);
    expect(silentMs - detectMs).toBeLessThan(timing.leaseRenewEveryMs + 1_000);
    const serviceMs = answeredMs - detectMs - decideMs - startMs;
    expect(serviceMs, 'from the start of its VMM to its answer').toBeGreaterThan(0);
    return { detectMs, decideMs, startMs, serviceMs };
  }

  /** The old host asks as the VMM that it had would: its epoch is over at the gate. */
  async function expectRefused(host: LabHost, epoch: number): Promise<void> {
    const folder = hostStateDirectory(stage.lab, host);
    const stale = join(folder, 'stale');
    const tls = JSON.parse(readFileSync(
      join(stage.lab.directories.data, `host-${host.name}.json`), 'utf8')) as {
        tls: object; revokedPath: string };
    writeFileSync(`${stale}.epoch`, `${epoch}\n`);
    writeFileSync(`${stale}.json`, JSON.stringify({
      version: 1, vm: guest.vm, volume: volume.name, uid: 0, socket: `${stale}.sock`,
      server: { address: '198.18.0.3', port: 7500 }, serverIdentity: 'novacron://volume/store',
      tls: { ...tls.tls, revokedPath: tls.revokedPath },
      epochPath: `${stale}.epoch`, recordPath: `${stale}.link.json`,
    }));
    const link = await stage.lab.start({
      name: `stale-${host.name}`, namespace: host.namespace, ready: 'none',
      command: [volumeProgram, 'link', '--config', `${stale}.json`],
    });
    const [program = '', ...args] = commandIn(null, ['qemu-io', '--image-opts',
      '-c', 'write -P 7 0 4096',
      `driver=nbd,server.type=unix,server.path=${stale}.sock,export=${volume.name}`]);
    await expect(until('the link', async () => {
      const said = await runCommand([program, ...args]).catch((error: unknown) => String(error));
      return said.includes('No such file') ? null : said;
    }, 10_000)).resolves.toMatch(/can't open|error|fail/i);
    await link.kill();
    const log = readFileSync(stage.lab.logPath(volumeProcesses.gate), 'utf8');
    expect(log).toContain(
      `host/${host.name} Open kept kept epoch ${epoch}: Refused { epoch: ${epoch + 1}`);
  }
});

/** The lease of the product, not a lab's shorter one: the figure above is what users get. */
expect(timing.leaseTtlMs).toBe(12_000);
