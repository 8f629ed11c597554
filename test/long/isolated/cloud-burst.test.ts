/** A VM bursts into the AWS test cloud when no host fits, and only if it has opted in. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { imageDirectory } from '../../../lab/compose.ts';
import { CloudStage, vm } from '../../../lab/scenarios/cloud/stage.ts';

let stage: CloudStage;
beforeAll(async () => {
  stage = await CloudStage.raise(['aws']);
  await stage.createVm('small');
});
afterAll(() => stage?.lower());

it('bursts when its host is drained, and is proposed to come home', async () => {
  const [cloud, { novacron }] = [stage.nameOf('aws'), stage];
  const burst = { clouds: [cloud], guest: 'trust' as const };
  await expect(novacron.migrate(vm)).rejects.toMatchObject({ code: 'evacuation/no-target' });
  await novacron.placement.labelVm(vm, {}, { burst, rules: ['on region=mars-*'] });
  await expect(novacron.migrate(vm)).rejects.toThrow(`${cloud}: "on region=mars-*"`);

  await novacron.placement.labelVm(vm, {}, { burst });
  expect(await stage.command('place', vm, '--explain')).toMatch(/cloud .* a month[^]*to aws:/);
  expect(await novacron.evacuate('h1', { cordon: true })).toMatchObject({ movedCount: 1 });
  await stage.followVm();
  expect(await novacron.vms.get(vm)).toMatchObject({ state: 'in-cloud' });
  expect((await novacron.placement.planRebalance()).returns).toEqual([]);

  await novacron.hosts.uncordon('h1');
  expect(await novacron.placement.rebalance())
    .toMatchObject({ moves: [], returns: [{ vm, source: cloud, target: 'h1' }] });
  expect(await novacron.migrate(vm)).toMatchObject({ source: cloud, target: 'h1' });
  await stage.followVm();
  expect(stage).toMatchObject({ lostWrites: 0, runningCopiesMax: 1 });
  expect(stage.leftovers()).toEqual([]);
});

it('creates a VM in the cloud if no host can run it', async () => {
  const [cloud, { novacron }] = [stage.nameOf('aws'), stage];
  const { spec } = (await novacron.vms.get(vm)).entry;
  const sourceImage = join(imageDirectory(stage.lab), 'small.raw');
  await novacron.placement.labelHost('h1', { vcpus: '0' });
  expect(await novacron.vms.create({
    ...spec, name: 'extra', nics: [], disks: [{ sourceImage }] })).toMatchObject({ host: cloud });
  expect(await novacron.vms.get('extra')).toMatchObject({ state: 'in-cloud' });
});
