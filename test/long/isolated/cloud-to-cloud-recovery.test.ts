/** A lost host's VM is recovered into Azure, and after its deletion there into GCP. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { powerOff } from '../../../lab/faults/inject/power.ts';
import { protectAndPlan } from '../../../lab/scenarios/cloud-drill/main.ts';
import { CloudStage, vm } from '../../../lab/scenarios/cloud/stage.ts';

it('recovers into a second cloud only after the copy in the first is deleted', async () => {
  const stage = await CloudStage.raise(['azure', 'gcp']);
  onTestFinished(() => stage.lower());
  const [azure, gcp] = [stage.nameOf('azure'), stage.nameOf('gcp')];
  await stage.createVm('small');
  const acknowledged = stage.acknowledgedWrites;
  const plan = await protectAndPlan(stage);
  const recover = (to: string, ...flags: string[]) => stage.ask('recover', plan, '--to', to, '--yes', ...flags);
  const expectHealthyIn = async (host: string, ...flags: string[]): Promise<void> => {
    let result = await recover(host, ...flags);
    // A claim holds for a minute, and a fast machine is here sooner.
    while (result.failure?.code === 'recovery/claimed') {
      console.info(result.failure.detail);
      await sleep(5_000);
      result = await recover(host, ...flags);
    }
    expect(result, JSON.stringify(result)).toMatchObject({ ok: true, vms: [{ state: 'healthy', host }] });
    await stage.stopWriter();
    stage.acknowledgedWrites = acknowledged;
    await stage.followVm();
    expect(stage).toMatchObject({ lostWrites: 0, runningCopiesMax: 1 });
  };
  await powerOff(stage.lab, stage.lab.host(1));
  await expect.poll(async () => (await recover(azure)).failure?.code, { timeout: 120_000, interval: 1_000 })
    .toBe('recovery/unfenced');
  await expectHealthyIn(azure, '--fence', 'power is off');

  const { run } = await stage.novacron.clouds.release(vm);
  expect(await recover(gcp)).toMatchObject({ failure: { code: 'recovery/in-cloud' } });
  await stage.novacron.clouds.sweep(azure, { run: run! });
  expect(stage.leftovers()).toEqual([]);
  await expectHealthyIn(gcp, '--deleted-in', azure);
}, 900_000);
