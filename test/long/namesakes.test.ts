/** The ledger forgets a running VM, as after a restore from an old backup, and its name is used again. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import { hostName, vmName } from '../../contracts/identity.ts';
import { mib } from '../../contracts/units.ts';
import { connectLabLedger } from '../../lab/compose.ts';
import { killAndReap } from '../../runners/hypervisor/guard-process.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { control, must } from '../support/ledger-fixtures.ts';
import { stageMsMax } from '../support/move-stage.ts';
import { RestoreStage } from '../support/restore-stage.ts';

describeInLab('the name of a forgotten VM', () => {
  const vm = vmName('db');
  const address = '198.18.1.40';
  let lab: RestoreStage;

  const keptDisks = () => globSync(join(lab.paths(vm).directory, '../.unclaimed/*/disks/*.img'));
  async function create() {
    const { stage } = lab;
    const spec = stage.spec({ name: vm, octet: 40, memoryMib: 128, disk: { format: 'raw', sizeBytes: 64 * mib, sourceImage: null } });
    const input = { version: 1, spec, host: hostName('h1'), request: stage.freshRequest(), start: true } as const;
    return (await runLifecycle(stage.client, { step: 'create', input })).outcome;
  }
  async function forget(): Promise<void> {
    const { epoch } = await lab.stage.entry(vm);
    const ledger = connectLabLedger(lab.stage.lab, lab.stage.services, control);
    await must(ledger.propose([{ kind: 'desire', vm, epoch, desired: 'stopped' }, { kind: 'delete', vm, epoch }]))
      .finally(() => ledger.close());
  }

  beforeAll(async () => {
    lab = await RestoreStage.raise(1);
    await create();
    await lab.untilRedis(address, 'SET state confidential');
    await forget();
  }, stageMsMax);
  afterAll(() => lab?.lower());

  it('is refused while that VM runs, which goes on', async () => {
    expect(await create()).toMatchObject({ failure: { code: 'vm/namesake', detail: expect.stringContaining('novacron-host stop db') } });
    expect(await lab.redis(address, 'GET state')).toBe('confidential');
  });

  it('goes to a VM with new disks once it is stopped', async () => {
    await killAndReap(lab.paths(vm));
    expect(await create()).toMatchObject({ kind: 'completed', warnings: [{ code: 'vm/namesake' }] });
    expect(await lab.untilRedis(address, 'GET state')).not.toBe('confidential');
    expect(keptDisks().map((path) => readFileSync(path).includes('confidential'))).toEqual([true]);
  });

  it('goes to a restored copy', async () => {
    await forget();
    await killAndReap(lab.paths(vm));
    await lab.protectedGuest('other', 41);
    await lab.ok('backup', 'other');
    await lab.ok('restore', 'other', '--point', 'latest', '--as', vm);
    await lab.client.vms.delete(vm);
    expect(keptDisks()).toHaveLength(2);
    await lab.stage.expectClean(lab.stage.lab.host(1), vm);
  });
});
