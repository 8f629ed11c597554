/** Takes away what the services have set up, under a running cluster: docs/operations/host-changes.md. */
import { copyFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { HostProblem } from '../../../contracts/host-health.ts';
import { hostName, vmName } from '../../../contracts/identity.ts';
import type { OutsideClient } from '../../../lab/client/outside-client.ts';
import { ProcessClock } from '../../../lab/faults/inject/clocks.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { tapName } from '../../../runners/hypervisor/tap.ts';
import { stopAtFirstFailure } from '../../support/dependent-cases.ts';
import { describeWith, missingForLab } from '../../support/lab-needs.ts';

const patiently = { timeout: 90_000, interval: 500 };
const image = '/var/lib/novacron/images/small.qcow2';
const tapOf = (vm: string): string => tapName({ host: hostName('h2'), vm: vmName(vm), nic: 'eth0' });

describeWith('a host that changes under its runner', missingForLab(), () => {
  let tier: FastTier;
  let h1: Machine;
  let h2: Machine;
  let client: OutsideClient;
  let clock: ProcessClock;

  const gate = async (): Promise<string> => (await h2.attempt('nft list table bridge novacron')).stdout;
  const link = (name: string): Promise<string> => h2.run(`ip -oneline link show ${name}`);
  const checksOf = async (machine: Machine): Promise<Record<string, string>> => JSON.parse(
    (await machine.attempt('curl -s 127.0.0.1:9464/healthz')).stdout || '{"checks":{"runner":"away"}}').checks;
  /** The failing checks of all hosts as the ledger's metrics have them, e.g. `h2 network`. */
  const failing = async (): Promise<string[]> => [...(await h1.run('curl -s 127.0.0.1:9465/metrics'))
    .matchAll(/^novacron_host_check_failing\{host="(\w+)",check="(\w+)"/gm)].map(([, host, check]) => `${host} ${check}`);
  async function healthy(): Promise<void> {
    await expect.poll(async () => Object.entries(await checksOf(h2)).filter(([, one]) => one !== 'ok'), patiently).toEqual([]);
    await expect.poll(failing, patiently).toEqual([]);
  }
  async function reported(host: string, check: string, text: string): Promise<void> {
    await expect.poll(failing, patiently).toContain(`${host} ${check}`);
    const { exitCode, problems } = await h1.novacron<{ exitCode: number; problems: HostProblem[] }>('status');
    expect(problems).toContainEqual({ host, check, problem: expect.stringContaining(text) });
    expect(exitCode).not.toBe(0);
  }
  async function reconfigure(change: string): Promise<void> {
    await h2.run(`/opt/novacron/node_modules/.bin/node -e '
      const path = "/etc/novacron/host.json", config = JSON.parse(fs.readFileSync(path));
      ${change}; fs.writeFileSync(path, JSON.stringify(config))'; systemctl restart novacron-runner`);
    await healthy();
  }
  const newestPointMs = async (): Promise<number> => (await h1.novacron<{
    replication: { newestPoint: { capturedAtMs: number } | null }[];
  }>('status')).replication[0]?.newestPoint?.capturedAtMs ?? NaN;

  stopAtFirstFailure();
  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 2, shared: ['/mnt/backups'] });
    [h1, h2] = [tier.machine(1), tier.machine(2)];
    clock = new ProcessClock(tier.lab, 'shared/media/h2');
    const library = clock.environment['LD_PRELOAD'] ?? '';
    copyFileSync(library, join(tier.media, basename(library)));
    await h2.run(`mkdir -p /etc/systemd/system/novacron-runner.service.d /mnt/guests
      mount -t tmpfs guests /mnt/guests
      printf '[Service]\\nEnvironment=LD_PRELOAD=/media/${basename(library)} NOVACRON_LAB_CLOCK=/media/h2.clock\\n' \\
        > /etc/systemd/system/novacron-runner.service.d/clock.conf
      systemctl start nftables`);
    const [placed] = await Promise.all([tier.placeSmallGuest(), h1.run('novacron init')]);
    await tier.join(h2, '--memory-dir /mnt/guests/novacron');
    await h2.run(`install -D ${placed} ${image}`);
    await h1.run(`install -D ${placed} ${image}
      novacron vm create web --image ${image} --memory 192M --host h2
      novacron repository add backups /mnt/backups --key-file backups.key
      novacron protect web --to backups --rpo 30s`);
    client = await tier.outsideClient();
    await client.startWriting();
  }, 1_800_000);
  afterAll(async () => {
    await client?.close();
    await tier?.lower();
  });

  it('restores the NIC gate after every way of reloading the firewall', async () => {
    const whole = await gate();
    expect(whole).toContain(tapOf('web'));
    for (const command of ['nft flush ruleset', 'systemctl reload nftables', 'systemctl restart nftables',
      'systemctl stop nftables', 'nft flush set bridge novacron senders',
      'nft list ruleset > saved; echo flush ruleset | cat - saved > saved.nft; nft -f saved.nft']) {
      await h2.run(command);
      await expect.poll(gate, patiently).toBe(whole);
    }
    await healthy();
    expect(await h2.run('curl -s 127.0.0.1:9464/metrics')).toMatch(/novacron_host_repairs_total\{what="gate".*\} [1-9]/);
  });

  it('keeps a disconnected copy off the network with neither rules nor runner nor ledger', async () => {
    await expect.poll(newestPointMs, patiently).toBeGreaterThan(0);
    await h1.run('novacron restore web --point latest --as copy --host h2');
    await h2.run('systemctl stop novacron-runner; nft flush ruleset');
    expect(await link(tapOf('copy'))).toContain('state DOWN');
    await h1.run('systemctl stop novacron-ledger');
    await h2.run('systemctl start novacron-runner');
    await expect.poll(gate, patiently).toContain(tapOf('web'));
    expect(await gate()).not.toContain(tapOf('copy'));
    await h1.run('systemctl start novacron-ledger');
    await healthy();
    expect(await link(tapOf('copy'))).toContain('state DOWN');
    await h1.run('novacron vm connect copy --force');
    expect(await link(tapOf('copy'))).toContain(',UP');
    await h1.run('novacron vm stop copy --grace 0; novacron vm delete copy --yes');
  });

  it('reports a missing bridge, and attaches the taps to the new one', async () => {
    await h2.run('ip link delete br-vm');
    await reported('h2', 'network', 'bridge br-vm of segment default is missing');
    await h2.run('ip link add br-vm up type bridge; ip link set up0 master br-vm');
    await expect.poll(() => link(tapOf('web')), patiently).toContain('master br-vm');
    await h2.run(`ip link set ${tapOf('web')} nomaster`);
    await expect.poll(() => link(tapOf('web')), patiently).toContain('master br-vm');
    await healthy();
    expect(await client.readBackAfterBoot()).toMatchObject({ lostWrites: 0 });
  });

  it('reports a device, a socket and an address that are gone', async () => {
    const [address] = /\S+\/\d+/.exec(await h2.run('ip -4 -brief address show mgmt0')) ?? [];
    await h2.run('mv /dev/net/tun /dev/net/away; mv /run/novacron/host.sock /run/novacron/away');
    await reported('h2', 'devices', '/dev/net/tun is gone');
    await reported('h2', 'files', 'host.sock was deleted');
    await h2.run(`mv /dev/net/away /dev/net/tun; mv /run/novacron/away /run/novacron/host.sock
      ip address delete ${address} dev mgmt0`);
    await expect.poll(async () => (await checksOf(h2))['addresses'], patiently).toContain(h2.address);
    await h2.run(`ip address add ${address} dev mgmt0`);
    await healthy();
  });

  it('loses nothing to the cleaners of temporary files, and reports a memory file that is deleted', async () => {
    await h2.run('systemd-tmpfiles --clean; systemd-tmpfiles --create');
    await healthy();
    await h2.run('mv /mnt/guests/novacron/web.*.ram /mnt/guests');
    await reported('h2', 'files', 'the memory file of web was deleted');
    await h2.run('mv /mnt/guests/web.*.ram /mnt/guests/novacron');
    await healthy();
  });

  it('shows a unit that has failed and one that keeps exiting', async () => {
    await h1.run(`systemd-run --unit novacron-broken false
      systemd-run --unit novacron-looping -p Restart=always -p RestartSec=1 -p StartLimitIntervalSec=0 false`);
    await reported('h1', 'units', 'novacron-broken.service has failed');
    await expect.poll(async () => (await checksOf(h1))['units'], patiently).toContain('novacron-looping.service keeps exiting');
    const { code, stdout } = await h1.attempt('novacron status');
    expect([code, stdout]).toEqual([9, expect.stringMatching(/h1 +units +.*novacron-broken/)]);
    await h1.run('systemctl stop novacron-looping; systemctl reset-failed');
    await healthy();
  });

  it('goes on replicating when the clock is set back, and reports the offset', async () => {
    clock.set({ wallOffsetMs: -300_000, rate: 1 });
    await reported('h2', 'clock', "behind the ledger's");
    const firstMs = await newestPointMs();
    await expect.poll(newestPointMs, { timeout: 120_000, interval: 5_000 }).not.toBe(firstMs);
    clock.set({ wallOffsetMs: 0, rate: 1 });
    await healthy();
  });

  it('follows the names of the ledger and of Temporal', async () => {
    const name = (address: string) => h2.run(`grep -v ' first$' /etc/hosts > hosts || true
      echo '${address} first' >> hosts; cat hosts > /etc/hosts`);
    await name(h1.address);
    await reconfigure(`config.ledger.address = "first";
      config.temporal.tls.serverName ??= "${h1.address}";
      config.temporal.address = config.temporal.address.replace(/.*:/, "first:")`);
    await name('127.0.0.1');
    try {
      await h1.run('systemctl restart novacron-ledger novacron-temporal');
      await expect.poll(() => checksOf(h2), patiently).toMatchObject(
        { ledger: expect.not.stringMatching(/^ok$/), temporal: expect.not.stringMatching(/^ok$/) });
    } finally {
      await name(h1.address);
    }
    await healthy();
  });

  it('writes nothing under a repository that is unmounted, and goes on when it is back', async () => {
    await h2.run('mkdir /mnt/away; mount --bind /mnt/backups /mnt/away; mount --make-private /mnt/away; umount --lazy /mnt/backups');
    await h2.run('systemctl restart novacron-runner');
    await expect.poll(async () => (await h1.attempt('novacron status')).stdout, { ...patiently, interval: 5_000 }).toContain('RPO MISSED');
    expect(await h2.run('ls -A /mnt/backups')).toBe('');
    await h2.run('mount --bind /mnt/away /mnt/backups');
    await expect.poll(async () => (await h1.attempt('novacron status')).code, { ...patiently, interval: 5_000 }).toBe(0);
  });

  it('has lost no write of the guest through all this', async () => {
    await client.stopWriting();
    expect(await client.readBackAfterBoot()).toMatchObject({ lostWrites: 0 });
    await h1.run('novacron unprotect web; novacron vm stop web --grace 0');
  });

  it('restores routes, and gives a VM its scope once D-Bus is back', async () => {
    await h2.run('ip link add br-routed up type bridge');
    await reconfigure('config.routed = { segment: "roaming", bridge: "br-routed", table: 70 }');
    await h2.run('mv /run/dbus/system_bus_socket /run/dbus/away');
    await h1.run('cat > far.json; novacron vm create --spec far.json --host h2', JSON.stringify({
      name: 'far', memory: '192M', disks: [{ name: 'root', sourceImage: image }],
      nics: [{ segment: 'roaming', address: '198.19.0.7/24' }],
    }));
    await reported('h2', 'scopes', "far is in the runner's control group");
    await h2.run('mv /run/dbus/away /run/dbus/system_bus_socket');
    await expect.poll(() => h2.run('systemctl list-units --type scope'), patiently).toContain('novacron-vm-far');
    for (const command of ['ip route flush table 70', 'ip link set br-routed down; ip link set br-routed up']) {
      await h2.run(command);
      await expect.poll(async () => (await h2.attempt('ip route show table 70')).stdout, patiently).toContain('198.19.0.7');
    }
    await healthy();
    await h1.run('novacron vm stop far --grace 0');
  });

  it('keeps guest memory off the root disk when its tmpfs is unmounted', async () => {
    await h2.run('umount --lazy /mnt/guests');
    const refused = await h1.novacron(`vm create late --image ${image} --memory 192M --host h2 --segment default`);
    expect(refused['failure']).toMatchObject({ detail: expect.stringContaining('/mnt/guests/novacron') });
    await reported('h2', 'files', 'not on the file system');
    expect(await h2.run('ls -A /mnt/guests')).toBe('');
  });
});
