/** A site is lost, another recovers its VM into a cloud, and the first takes it back. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { healthLine } from '../../../contracts/cloud/guest.ts';
import { connectLabLedger } from '../../../lab/compose.ts';
import { powerOff, powerOn } from '../../../lab/faults/inject/power.ts';
import { protectAndPlan, startStandbys } from '../../../lab/scenarios/cloud-drill/main.ts';
import { CloudStage, repository, vm } from '../../../lab/scenarios/cloud/stage.ts';
import { openRepository } from '../../../lib/repository/registry.ts';
import { recordLabHistory } from '../../replay/lab-history.ts';

const waiting = { timeout: 120_000, interval: 1_000 };
const fenced = ['--fence', 'power is off', '--yes'];

let home: CloudStage;
let other: CloudStage;
let plan: string;
beforeAll(async () => {
  home = await CloudStage.raise(['aws']);
  [other] = await Promise.all([CloudStage.raiseBeside(home), home.createVm('small')]);
});
afterAll(async () => {
  await other?.lower();
  await home?.lower();
});

async function salvageCount(): Promise<number> {
  const ledger = connectLabLedger(home.lab, home.services);
  const store = await openRepository({ ledger, payloadKeysPath: home.services.payloadKeysPath }, repository);
  const branches = await store.listBranches(vm).finally(() => ledger.close());
  return branches.filter(({ salvage, newest }) => salvage && newest !== null).length;
}

/** Cuts the power of the VM's host, until `site` no longer takes it for alive. */
async function loseHost(site: CloudStage, to: string): Promise<void> {
  await powerOff(home.lab, home.lab.host(1));
  await expect.poll(async () => (await site.ask('recover', plan, '--to', to, '--yes')).failure?.code, waiting)
    .toBe('recovery/unfenced');
  expect(site.runningCopies()).toBe(0);
}

it('recovers from standby disks at another site, and finishes a failed launch once', async () => {
  const to = home.nameOf('aws');
  const aws = home.clouds.get(to)!;
  other.acknowledgedWrites = home.acknowledgedWrites;
  plan = await protectAndPlan(home);
  await startStandbys(other, plan);
  expect(await other.ask('recover', plan, '--to', 'gcp:us-east1')).toMatchObject({ failure: { code: 'input/invalid' } });
  await loseHost(other, to);

  aws.faults.hasCapacity = false;
  expect(await other.ask('recover', plan, '--to', to, ...fenced))
    .toMatchObject({ vms: [{ state: 'sealed', failure: { code: 'cloud/capacity' } }] });
  expect((await other.novacron.clouds.sweep(to)).runs.map(({ keptFor }) => keptFor)).toContain(`the VM ${vm}`);
  aws.faults.hasCapacity = true;
  for (const _attempt of [1, 2]) {
    expect(await other.ask('recover', plan, '--to', to, ...fenced))
      .toMatchObject({ ok: true, vms: [{ state: 'healthy', host: to, fencing: 'none' }] });
  }
  await other.followVm();
  expect(other).toMatchObject({ lostWrites: 0, runningCopiesMax: 1 });
  await other.novacron.clouds.standbys.stop(plan);
  await recordLabHistory(other.services, 'cloud-standby', 'WorkflowType = "keepStandby"');
  expect(other.leftovers().filter((resource) => /snap-|ami-/.test(resource))).toEqual([]);
});

it('fails back to the first site, which never starts its old copy', async () => {
  const to = home.nameOf('aws');
  await powerOn(home.lab, home.lab.host(1));
  await expect.poll(salvageCount, waiting).toBe(1);
  expect(await home.ask('recover', plan, ...fenced, '--host-destroyed'))
    .toMatchObject({ failure: { code: 'recovery/in-cloud' } });

  const { instance, run } = await other.novacron.clouds.release(vm);
  await home.novacron.clouds.adopt(to, instance, { as: vm });
  await home.novacron.migrate(vm, { to: 'h1' });
  await other.stopWriter();
  home.acknowledgedWrites = other.acknowledgedWrites;
  await home.followVm();
  await other.novacron.clouds.sweep(to, { run: run! });
  expect(home).toMatchObject({ lostWrites: 0, runningCopiesMax: 1 });
  expect(home.leftovers()).toEqual([]);
  await recordLabHistory(home.services, 'cloud-move-home', 'WorkflowType = "migrateVm"');
});

it('recovers a lost host\'s VM from its own site, and the host saves its last writes', async () => {
  const to = home.nameOf('aws');
  const acknowledged = home.acknowledgedWrites;
  await home.novacron.protections.protect(vm, { to: repository });
  await loseHost(home, to);
  expect(await home.ask('recover', plan, '--to', to, ...fenced)).toMatchObject({
    ok: true, vms: [{ state: 'healthy', fencing: 'manual', checks: [{ check: expect.stringContaining(healthLine) }] }] });
  await recordLabHistory(home.services, 'cloud-recovery', 'WorkflowType = "recoverVms" AND ExecutionStatus = "Completed"');
  await home.stopWriter();
  home.acknowledgedWrites = acknowledged;
  await Promise.all([home.followVm(), powerOn(home.lab, home.lab.host(1))]);
  await expect.poll(salvageCount, waiting).toBe(2);
  expect(home).toMatchObject({ lostWrites: 0, runningCopiesMax: 1 });
  expect(await home.ask('recover', plan)).toMatchObject({ failure: { code: 'vm/in-cloud' } });
});
