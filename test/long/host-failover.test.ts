/**
 * The failover of a whole host, as an operator asks for it: two VMs on shared volumes answer
 * elsewhere with every write that was acknowledged, one with a local disk is told to wait, and
 * starts again when its host is back. What a host has lost sight of is left until it is nobody's.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { HostFailoverRow } from '../../contracts/host-failover.ts';
import { mib } from '../../contracts/units.ts';
import { meetGuest } from '../../lab/bench/measure.ts';
import { hostStateDirectory } from '../../lab/compose.ts';
import { powerOff, powerOn } from '../../lab/faults/inject/power.ts';
import { processesNaming } from '../../lab/processes.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';
import { untilServedAnew, untilWritten, writingClient } from '../support/outliving-guest.ts';

/** What is promised, from the kill to the answer of the guest's database. */
const answersMsMax = 30_000;
const sizeBytes = 128 * mib;

describeInLab('failover of a host', () => {
  let stage: MoveStage;
  let outliving: readonly StageGuest[];
  let bound: StageGuest;

  beforeAll(async () => {
    const names = ['mail', 'web'];
    stage = await MoveStage.raise({
      hostCount: 3, volumes: names.map((name) => ({ name, vm: name, sizeBytes })) });
    outliving = await Promise.all(names.map((name, index) => stage.guest({
      name, octet: 192 + index, failover: 'automatic', volume: { name, sizeBytes },
      outsideEveryMs: 20 })));
    bound = await stage.guest({ name: 'bound', octet: 195, outsideEveryMs: 20,
      disk: { format: 'raw', sizeBytes: 16 * mib, sourceImage: null } });
    for (const guest of [...outliving, bound]) await guest.outside.close();
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  it('starts its VMs on others, and names the one that waits for it', async () => {
    const [gone, before] = [stage.lab.host(1), await stage.entry(bound.vm)];
    const writing = await Promise.all(outliving.map(writingClient));
    await Promise.all(writing.map(untilWritten));

    const killedAtMs = performance.now();
    await powerOff(stage.lab, gone);
    const said = askOperator(stage, 'host', 'failover', gone.name, '--watch', '--json');
    const answeredMs = await Promise.all(writing.map(async (one) => {
      const { read } = await untilServedAnew(one);
      const tookMs = Math.round(performance.now() - killedAtMs);
      expect(read.lostWrites, 'acknowledged writes that are gone').toBe(0);
      expect(read.ackedWrites).toBeGreaterThan(20);
      await one.client.close();
      return tookMs;
    }));
    expect(new Set(await Promise.all(outliving.map(async ({ vm }) => (await stage.entry(vm)).owner))),
      'each on a host of its own').toEqual(new Set(['h2', 'h3']));
    const outcome = JSON.parse((await said).trim().split('\n').at(-1) ?? '') as {
      readonly outcome: string; readonly vms: readonly HostFailoverRow[] };
    console.info(JSON.stringify({ answeredMs, vms: outcome.vms }));
    expect(outcome).toMatchObject({ outcome: 'partial', exitCode: 4, vms: [
      { vm: 'bound', state: 'needs-host', failure: { code: 'preflight/local-disk' } },
      { vm: 'mail', state: 'running' }, { vm: 'web', state: 'running' }] });
    for (const { vm } of outliving) {
      const { target, epoch } = outcome.vms.find((row) => row.vm === vm)!;
      expect(target).not.toBe(gone.name);
      expect(await stage.untilOwned(vm, 10_000)).toMatchObject({
        owner: target, previous: gone.name, epoch: epoch + 1, lastStarted: epoch + 1 });
    }
    expect(await stage.entry(bound.vm)).toMatchObject({ owner: gone.name, epoch: before.epoch });
    expect(await askOperator(stage, 'why', bound.vm)).toMatch(/waits for .*h1/);
    expect(Math.max(...answeredMs), 'from the kill to the last answer, ms')
      .toBeLessThanOrEqual(answersMsMax);
  }, 240_000);

  it('leaves the rest to the host when it is back', async () => {
    const [back, before] = [stage.lab.host(1), await stage.entry(bound.vm)];
    await powerOn(stage.lab, back);
    await until('the VM with the local disk is started again', async () =>
      ((await stage.entry(bound.vm)).lastStarted > before.lastStarted ? true : null), 60_000);
    await (await meetGuest(stage.lab, bound.address)).close();
    for (const { vm } of outliving) {
      await stage.expectClean(back, vm, 30_000);
      expect((await stage.entry(vm)).owner).not.toBe(back.name);
    }
  }, 240_000);

  it('ends a VMM that a host has lost sight of when the ledger gives the VM away, not before', async () => {
    const { vm } = outliving[0]!;
    const { owner } = await stage.entry(vm);
    const host = stage.lab.plan.hosts.find(({ name }) => name === owner)!;
    const directory = join(hostStateDirectory(stage.lab, host), 'vms', vm);
    const vmms = (): number => processesNaming(directory).length;
    const runner = stage.process(`host-${host.name}`);
    await runner.kill();
    rmSync(directory, { recursive: true });
    await stage.restart(runner);
    // Longer than the sweep takes to look twice: it may be the only copy that runs.
    await sleep(35_000);
    expect(vmms()).toBeGreaterThan(0);
    const said = await askOperator(stage, 'failover', vm, '--json');
    expect(JSON.parse(said.trim().split('\n').at(-1) ?? '')).toMatchObject({ ok: true });
    await stage.expectClean(host, vm, 30_000);
    expect((await stage.entry(vm)).owner).not.toBe(host.name);
  }, 240_000);
});
