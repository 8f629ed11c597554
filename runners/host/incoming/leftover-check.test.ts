import { mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { vmName } from '../../../contracts/identity.ts';
import { DiskImages } from '../../hypervisor/disk/image-exports.ts';
import { QmpClient } from '../../hypervisor/qmp/client.ts';
import { FakeVmm } from '../../testing/fake-vmm.ts';
import type { HostContext } from '../host-context.ts';
import { clearLeftCheck } from './leftover-check.ts';

test('of a check that its runner did not end nothing stays in the VMM or beside it', async () => {
  const runDirectory = mkdtempSync(join(tmpdir(), 'novacron-left-'));
  const socketPath = join(runDirectory, 'qmp.sock');
  const fake = await FakeVmm.start({
    socketPath, version: [7, 2, 0], incoming: false, disks: { 'disk-root': 1 << 20 } });
  const qmp = await QmpClient.connect({ socketPath });
  try {
    const paths = { runDirectory, nbdSocket: join(runDirectory, 'nbd.sock') };
    const left = DiskImages.of({ qmp, disks: ['root'], paths, uid: 7 });
    await left?.noteWrites();
    await left?.serveWritten();
    writeFileSync(join(runDirectory, 'serial.log'), 'kept');
    writeFileSync(join(runDirectory, 'block-0-12'), 'a right block');
    symlinkSync(join(runDirectory, 'serial.log'), join(runDirectory, 'block-1-3'));
    const hypervisor = {
      monitor: async () => ({ qmp }), identity: async () => ({ uid: 7 }), paths: () => paths,
      spec: async () => ({ disks: [{ name: 'root', volume: 'local' }] }),
    };
    const context = { hypervisor } as unknown as HostContext;
    for (let round = 0; round < 2; round += 1) await clearLeftCheck(context, vmName('web'));
    expect(readdirSync(runDirectory).toSorted()).toEqual(['qmp.sock', 'serial.log']);
    expect(await qmp.execute('query-block-exports')).toEqual([]);
    await expect(qmp.execute('block-dirty-bitmap-remove', {
      arguments: { node: 'disk-root', name: 'since-start' } })).rejects.toThrow(/not found/);
  } finally {
    qmp.close();
    fake.close();
    rmSync(runDirectory, { recursive: true });
  }
});
