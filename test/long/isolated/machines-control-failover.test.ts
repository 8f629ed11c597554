/** Control machines that are lost for good: leases, a VM's failover, renewals, and the last one alone. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { OutsideClient } from '../../../lab/client/outside-client.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { openOutsideBrowser, signIn } from '../../../lab/machines/temporal-ui.ts';
import {
  createRecords, joinAsControl, missingRecords, outageMs, placeFiles, whenComplete,
} from '../../../lab/scenarios/control-loss/cluster.ts';
import { stopAtFirstFailure } from '../../support/dependent-cases.ts';
import { describeWith } from '../../support/lab-needs.ts';
import { missingForMachines } from '../../support/machines-demo.ts';
import { printed } from '../../support/released-machines.ts';

const stepMsMax = 1_200_000;
const patiently = { timeout: 240_000, interval: 1_000 };
const vms = ['moved', 'kept'];

describeWith('the loss of control machines under VMs with automatic failover', missingForMachines(), () => {
  let tier: FastTier;
  let [h1, h2, h3, h4] = [] as unknown as [Machine, Machine, Machine, Machine];
  let client: OutsideClient;
  let [token, certificate] = ['', ''];
  const vmms = (vm: string) => tier.machines.flatMap((machine) => tier.vmmsOf(machine, vm));
  const readCertificate = () => readFileSync(h4.path('/etc/novacron/tls/host-h4.pem'), 'utf8');

  async function serveVolumes(): Promise<void> {
    await h1.run(`novacron cert issue volume/store --address ${h4.address} --out /media/store`);
    const [ledger, ...others] = [h1, h2, h3].map(({ address }) => ({ address, port: 7400 }));
    await h4.run(`cd /etc/novacron; cat >volume.json; mkdir store; cp /media/store/volume-* tls/{ca.pem,revoked.json} store
      for vm in ${vms.join(' ')}; do
        qemu-img convert /media/small.qcow2 /srv/$vm
        systemd-run qemu-nbd --persistent --shared=0 --format=raw --export-name=$vm --socket=/run/$vm.sock /srv/$vm
      done
      systemctl start novacron-volume novacron-volume-revocations`, JSON.stringify({
      listen: { address: h4.address, port: 7500 }, ledger: { ...ledger, others }, stateDir: '/var/lib/novacron-volume', requirePermits: true,
      tls: { certPath: 'store/volume-store.pem', keyPath: 'store/volume-store-key.pem', caPath: 'store/ca.pem', revokedPath: 'store/revoked.json' },
      volumes: vms.map((vm) => ({ name: vm, vm, socket: `/run/${vm}.sock` })),
    }));
  }

  const create = async (name: string, host: Machine) => h2.run(`cat >spec.json; novacron vm create --spec spec.json --host ${host.name}`, JSON.stringify({
    name, memory: '192MiB', failover: 'automatic', disks: [{
      name: 'root', format: 'raw', sizeBytes: Number(await h4.run(`stat -c %s /srv/${name}`)), sourceImage: null,
      volume: { kind: 'shared', name, server: { name: 'store', address: h4.address, port: 7500 } } }] }));

  stopAtFirstFailure();
  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 4 });
    [h1, h2, h3, h4] = [tier.machine(1), tier.machine(2), tier.machine(3), tier.machine(4)];
    await h1.run('novacron init --certificate-life 300s');
    await Promise.all([tier.join(h4), placeFiles(tier)]);
    await serveVolumes();
    for (const machine of [h2, h3]) await joinAsControl(h1, machine);
    await create('moved', h1);
    client = await tier.outsideClient();
    await create('kept', h4);
    token = await createRecords(h1);
    // It is the next to be lost.
    await h1.run('novacron host cordon h2');
  }, stepMsMax);
  afterAll(async () => {
    await client?.close();
    await tier?.lower();
  });

  it('fails over the VM of the machine with the primary, and pauses no other', async () => {
    await h1.run('novacron group transfer --to h1');
    await client.startWriting();
    expect(await whenComplete(h2)).toContainEqual(expect.objectContaining({ name: 'h1', database: 'primary' }));
    await client.stopWriting();
    const [kept, sinceMs] = [vmms('kept'), performance.now()];
    await h1.vanish();
    certificate = readCertificate();
    await expect.poll(() => vmms('moved'), patiently).toHaveLength(1);
    console.info(`another host started the VM after ${Math.round(performance.now() - sinceMs)} ms`);
    await (await tier.outsideClient()).close();
    const { ackedWrites, lostWrites } = await client.readBackAfterBoot();
    expect([ackedWrites > 0, lostWrites]).toEqual([true, 0]);
    expect(vmms('kept')).toEqual(kept);
    expect(await h4.run('journalctl -u novacron-runner')).not.toContain('after a pause by its lease');
  }, stepMsMax);

  it('serves the page from another machine, and renews the certificate of a host that the lost one had enrolled', async () => {
    const { browser, page } = await openOutsideBrowser(tier.lab, readFileSync(h3.path('/etc/novacron/api/ca.pem'), 'utf8'));
    try {
      await page.goto(`https://${h3.address}:7443`);
      await signIn(page, token);
      await page.getByText(/silent/i).first().waitFor();
      const folder = process.env['NOVACRON_SCREENSHOTS'];
      if (folder !== undefined) await page.screenshot({ path: join(folder, 'control-loss.png') });
    } finally {
      await browser.close();
    }
    await expect.poll(readCertificate, patiently).not.toBe(certificate);
  }, stepMsMax);

  it('makes the last machine a cluster of one, which the host finds by itself', async () => {
    const before = vms.map(vmms);
    await h2.vanish();
    const { path } = await h3.novacron<{ path: string }>('cluster backup');
    expect(await printed(h3, `novacron services stop; novacron init --restore ${path} --key-file /etc/novacron/cluster.key`)).toMatch(/only control machine.*exit 0$/s);
    await printed(h3, 'novacron group reconcile --without h1,h2');
    await expect.poll(() => printed(h3, 'novacron vm list'), patiently).toMatch(/kept +running.*moved +running/s);
    await expect.poll(() => client.probe(), patiently).not.toBeNull();
    expect(vms.map(vmms)).toEqual(before);
    await outageMs(h3, performance.now());
    await h3.run('novacron vm stop kept --grace 0');
    expect(await missingRecords(h3, token)).toEqual([]);
  }, stepMsMax);
});
