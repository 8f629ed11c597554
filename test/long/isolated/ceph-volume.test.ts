/** A shared volume on a real Ceph cluster, exported as docs/operations/shared-volumes.md says. */
import { statSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { mib } from '../../../contracts/units.ts';
import { powerOff, powerOn } from '../../../lab/faults/inject/power.ts';
import { rbdImage } from '../../../lab/stores/ceph.ts';
import { volumeImage } from '../../../lab/volumes.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import { lightLoad, stageMsMax, type StageGuest } from '../../support/move-stage.ts';
import { untilServedAnew, untilWritten, writingClient } from '../../support/outliving-guest.ts';
import { RestoreStage } from '../../support/restore-stage.ts';

const volume = { name: 'db-data', sizeBytes: 128 * mib };

describeInLab('a VM whose disk is an RBD image', () => {
  let lab: RestoreStage;
  let guest: StageGuest;

  beforeAll(async () => {
    lab = await RestoreStage.raise(2, { volumes: [{ ...volume, vm: 'db', backend: rbdImage }] });
    guest = await lab.stage.guest({ name: 'db', octet: 181, volume, failover: 'automatic', commandLine: 'novacron.disk=16M' });
  }, 2 * stageMsMax);
  afterAll(() => lab?.lower(), stageMsMax);

  it('migrates under writes, and no block is copied', async () => {
    const { figures } = await guest.moveAndExpect({ load: { ...lightLoad, diskBytesPerSecond: 1_000_000 } });
    expect(figures.diskBytesSent).toBe(0);
    expect((await guest.outside.witness({ op: 'status' })).diskBytesChecked).toBeGreaterThan(0);
    expect(statSync(volumeImage(lab.stage.lab, volume.name)).blocks, 'the default file is unused').toBe(0);
    await guest.outside.close();
  }, stageMsMax);

  it('fails over with every acknowledged write', async () => {
    const [lost, writing] = [await guest.host(), await writingClient(guest)];
    await untilWritten(writing);
    await powerOff(lab.stage.lab, lost);
    const { read } = await untilServedAnew(writing);
    await writing.client.close();
    expect(read.lostWrites).toBe(0);
    expect(read.ackedWrites).toBeGreaterThan(20);
    expect((await guest.host()).name).not.toBe(lost.name);
    await powerOn(lab.stage.lab, lost);
  }, stageMsMax);

  it('is restored from a recovery point as a VM with a local disk', async () => {
    await lab.untilRedis(guest.address, 'SET order kept');
    await lab.ok('protect', 'db', '--to', 'offsite');
    await lab.client.restores.clone('db', 'spare', { host: 'h1' });
    await lab.client.vms.stop('db', { grace: 0 });
    await lab.client.restores.connect('spare');
    expect(await lab.untilRedis(guest.address, 'GET order')).toBe('kept');
  }, stageMsMax);
});
