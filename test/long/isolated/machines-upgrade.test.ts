/** A cluster that the package of 0.2.0 made gets this build's package under a running VM. */
import { copyFileSync, existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { OutsideClient } from '../../../lab/client/outside-client.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import { buildCheckoutDeb } from '../../../lab/machines/installation.ts';
import { findProgram } from '../../../infra/cluster/detect.ts';
import { cacheDirectory } from '../../../lib/installation.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import { releasedDeb } from '../../support/released-package.ts';
import { asUser, expectNoPortForScope, expectNoPortForUid, reached, uidOf } from '../../support/vm-reach.ts';

describeInLab('a cluster of release 0.2.0 under systemd', () => {
  let tier: FastTier;
  let client: OutsideClient;
  let deb = '';
  let bootId = '';
  const migrate = async (target: string) =>
    expect(await tier.machine(1).novacron(`migrate web --to ${target} --watch`)).toMatchObject({ outcome: 'completed' });

  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 2, system: 'bare' });
    const cached = join(cacheDirectory, 'bin/temporal');
    copyFileSync(existsSync(cached) ? cached : findProgram('temporal')!, tier.machine(1).path('/usr/local/bin/temporal'));
    copyFileSync(await releasedDeb(), join(tier.media, 'released.deb'));
    deb = `/media/${basename(buildCheckoutDeb(tier.media))}`;
    // That package's directory for guest memory otherwise appears only at the next boot.
    await Promise.all(tier.machines.map((machine) => machine.run('dpkg --install /media/released.deb; systemd-tmpfiles --create')));
    await tier.machine(1).run('novacron init --bridge br-vm');
    await tier.join(tier.machine(2), '--bridge br-vm');
    await tier.machine(1).run(`novacron vm create web --host h1 --image ${await tier.placeSmallGuest()} --memory 192M`);
    client = await tier.outsideClient();
    ({ bootId } = await client.witness({ op: 'status' }));
    await client.startWriting();
  }, 1_200_000);
  afterAll(async () => {
    await client?.close();
    await tier?.lower();
  });

  it('closes Temporal to a QEMU that was running before the upgrade', async () => {
    const h1 = tier.machine(1);
    expect(await reached(h1, asUser(await uidOf(h1, 'web')), ['127.0.0.1:7233'])).toHaveLength(1);
    await h1.run(`dpkg --install ${deb}; novacron init; novacron services restart`);
    await expectNoPortForUid(h1, 'web');
    await expectNoPortForScope(h1, 'web');
  });

  it('migrates to and from a host that is still on 0.2.0', async () => {
    await migrate('h2');
    await migrate('h1');
  });

  it('keeps its VM running, and serves the page over https', async () => {
    const [h1, h2] = [tier.machine(1), tier.machine(2)];
    await h2.run(`dpkg --install ${deb}; novacron services restart`);
    await migrate('h2');
    await client.stopWriting();
    expect(await client.readBack()).toMatchObject({ lostWrites: 0, connectionLost: false });
    expect(await client.witness({ op: 'status' })).toMatchObject({ bootId });
    await h2.run(`curl -fsS --cacert /etc/novacron/tls/ca.pem https://${h1.address}:7443/healthz`);
    await h1.run('novacron status');
  });

  it('comes back from a reboot without the old package', async () => {
    for (const machine of tier.machines) await machine.run('dpkg --purge novacron-0.2.0');
    await Promise.all(tier.machines.map((machine) => machine.reboot()));
    await client.close();
    client = await tier.outsideClient();
    await migrate('h1');
    for (const machine of tier.machines) expect(await machine.failedUnits()).toEqual([]);
  });
});
