/** What a VM's user and an edge host can do in an installed cluster. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import {
  asUser, expectNoPortForScope, expectNoPortForUid, reached, tcpListeners, uidOf, unixListeners,
} from '../../support/vm-reach.ts';

const patiently = { timeout: 180_000, interval: 500 };

describeInLab('roles under systemd', () => {
  let tier: FastTier;
  let h1: Machine;
  let h2: Machine;
  const token = async (options: string): Promise<string> =>
    (await h1.novacron<{ token: string }>(`join-token ${options}`)).token;

  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 2 });
    h1 = tier.machine(1);
    h2 = tier.machine(2);
    await h1.run('novacron init');
    await h1.run('cat > web.yaml', 'name: web\nmemory: 192MiB\nimage: /var/lib/novacron/images/small.qcow2\ntpm: true\n');
    await h1.run(`cp ${await tier.placeSmallGuest()} /var/lib/novacron/images; novacron vm create --spec web.yaml`);
  }, 1_200_000);
  afterAll(() => tier?.lower());

  it('keeps a VM user from every port, also after a flush of the firewall', async () => {
    const ofTemporal = [6933, 6934, 6935, 6939, 7233, 7234, 7235, 7239, 8233].map((port) => `127.0.0.1:${port}`);
    expect(await tcpListeners(h1)).toEqual(expect.arrayContaining(ofTemporal));
    await expectNoPortForUid(h1, 'web');
    await h1.run('nft flush ruleset');
    await expect.poll(() => h1.run('nft list tables'), patiently).toContain('inet novacron');
    await expectNoPortForUid(h1, 'web');
  });

  it('opens no socket of a service or of another VM', async () => {
    const sockets = await unixListeners(h1);
    expect(await reached(h1, '', ['/run/novacron/host.sock'])).toHaveLength(1);
    expect(sockets).toEqual(expect.arrayContaining(['/run/novacron/host.sock', expect.stringContaining('/vms/web/')]));
    expect(await reached(h1, asUser(await uidOf(h1, 'web') + 1), sockets)).toEqual([]);
  });

  it('gives swtpm no network', async () => {
    const uid = await uidOf(h1, 'web');
    const prefix = `nsenter --net --target "$(pgrep -x -u ${uid} -G ${uid} swtpm)"`;
    expect(await reached(h1, prefix, await tcpListeners(h1))).toEqual([]);
  });

  it("lets the guest's own frames through a tunnel", async () => {
    const guest = await tier.guestAddress();
    await h1.run(`ip link add tunnel type vxlan id 7 remote ${h2.address} dstport 4789; ip link set tunnel master br-vm up`);
    // With arp_ignore, the replies cannot return over the segment itself.
    await h2.run(`sysctl net.ipv4.conf.all.arp_ignore=1
      ip link add tunnel up type vxlan id 7 remote ${h1.address} dstport 4789
      ip address add ${guest.replace(/\d+$/, '249')} peer ${guest} dev tunnel`);
    await expect.poll(() => h2.attempt(`busybox ping -c 1 ${guest}`), patiently).toMatchObject({ code: 0 });
  });

  it('keeps QEMU from every port without a firewall or a runner', () => expectNoPortForScope(h1, 'web'));

  it('has both barriers after a boot', async () => {
    await h1.cutPower();
    await h1.boot();
    await expect.poll(() => tier.vmmsOf(h1, 'web'), patiently).toHaveLength(1);
    // Temporal listens only once PostgreSQL has recovered.
    await expect.poll(() => tcpListeners(h1), patiently).toContain('127.0.0.1:7233');
    await expectNoPortForUid(h1, 'web');
    expect(await h1.run("systemctl show --property=IPAddressDeny 'novacron-vm-web-*'")).toContain('0.0.0.0/0');
  });

  it('makes an edge host of an edge token, until a core token promotes it', async () => {
    expect(await h2.run('novacron join -', await token('--edge'))).toContain('h2 is an edge host');
    await h1.run('novacron host cordon h2');
    await h2.run(`sed -i.saved 's/"edge": true/"edge": false/' /etc/novacron/host.json; systemctl restart novacron-runner`);
    await expect.poll(() => h2.run('journalctl -u novacron-runner'), patiently).toContain('join-token --core h2');
    await h2.run('mv /etc/novacron/host.json.saved /etc/novacron/host.json');

    expect(await h2.run('novacron join -', await token('--core h2'))).toContain(`h2 at ${h2.address} is a host`);
    await h1.run('novacron host uncordon h2');
    expect(await h1.novacron('migrate web --to h2 --watch')).toMatchObject({ outcome: 'completed' });
  });
});
