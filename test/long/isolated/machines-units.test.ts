/** On installed machines, the units follow the configuration and outlast what comes late. */
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { runCommand } from '../../../lab/command.ts';
import { labZone, startNameServer } from '../../../lab/dns/name-server.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { expectGraphsAndEmail } from '../../support/installed-monitoring.ts';
import { describeWith, missingForLab } from '../../support/lab-needs.ts';

const patiently = { timeout: 240_000, interval: 1_000 };
const lateMs = 300_000;
/** Without its file privileges, root is to a directory what a squashed root is to NFS. */
const squashed = 'setpriv --bounding-set=-all,+setgid --clear-groups';

describeWith('the units', missingForLab(), () => {
  let tier: FastTier;
  let h1: Machine;
  let h2: Machine;
  let image: string;
  const logOf = (machine: Machine, unit: string) => machine.run(`journalctl -b -o cat -u novacron-${unit}`);
  const restartsOf = async (machine: Machine, unit: string) =>
    (await machine.run(`systemctl show --value -p NRestarts 'novacron-${unit}'`)).split(/\s+/).filter(Boolean).map(Number);
  async function printed(machine: Machine, script: string): Promise<string> {
    const { code, stdout, stderr } = await machine.attempt(script);
    const text = `${stderr}${stdout}exit ${code}`.replace(/novacron-join-\S+/g, 'TOKEN');
    console.info(`${machine.name}$ ${script}\n${text}`);
    return text;
  }

  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 2, shared: ['/mnt/backups'] });
    [h1, h2] = [tier.machine(1), tier.machine(2)];
    image = await tier.placeSmallGuest();
  }, 1_800_000);
  afterAll(() => tier?.lower());

  it('take the bridge with an uplink, and directories anywhere', async () => {
    await h1.run(`mkdir /mnt/guest-ram; echo 'tmpfs /mnt/guest-ram tmpfs size=1G,mode=755,noauto' >>/etc/fstab
      systemctl daemon-reload; mount /mnt/guest-ram
      ip link add docker0 type bridge; ip link add veth12ab master docker0 type veth peer name inner0`);
    expect(await printed(h1, 'novacron init --memory-dir /mnt/guest-ram/a/b --images /home/images'))
      .toMatch(/bridge br-vm.*exit 0/s);
    expect(await printed(h1, `${squashed} novacron repository add backups /mnt/backups --key-file key --retention all:5min,1h:1d`))
      .toMatch(/open to its owner and the group.*exit 0/s);
    await h2.run('ip link add br9 type bridge; ip link add eth9 master br9 type veth peer name far9');
    expect(await tier.join(h2, '--images /home/images')).toContain('bridge br-vm');
    await h1.run(`novacron image add ${image}
      novacron vm create web --image /home/images/small.qcow2 --memory 192M --host h2`);
    expect(await h2.run('ls /home/images')).toContain('small');
    await tier.guestAddress();
  });

  it('let a later host, the control worker and a squashed root use a directory repository', async () => {
    await h1.run('novacron protect web --to backups --rpo 2s');
    // A directory's clock is its files' times, and only old points are merged.
    await h1.run(`novacron backup web; novacron backup web
      find /mnt/backups/vms -type f -exec touch -c -r {} -d '-3 hours' {} ';'
      novacron backup web; novacron schedule trigger maintain-backups`);
    await expect.poll(() => h1.run('find /mnt/backups/vms -ignore_readdir_race -user novacron-control'), patiently)
      .toContain('/log/');
    expect(await printed(h1, `${squashed} novacron repository check backups --verify`)).toMatch(/exit 0$/);
    await h1.run('cd /; runuser -u novacron-api -g novacron-repository -- find /mnt/backups -type f -exec head -c1 {} + >/dev/null');
    expect(await h1.attempt('runuser -u nobody -- ls /mnt/backups')).toMatchObject({ code: 2 });
    await h1.run('echo "{name: one, repository: backups, vms: [{name: web}]}" >plan.yaml; novacron drill run plan.yaml');
    await h1.run('novacron restore web --point latest --as copy; novacron vm delete copy --yes');
  });

  it('let a runner record graphs, and the API server send e-mail', () => expectGraphsAndEmail(tier));

  it('let the control worker run nsupdate and a hook', async () => {
    const { lab } = tier;
    const dns = await startNameServer({ product: 'bind', directory: `${lab.directories.data}/dns`, lab });
    onTestFinished(dns.stop);
    const relay = await dns.serveIn(lab, h1.namespace);
    onTestFinished(() => relay.stop());
    copyFileSync(dns.keyPath('east'), h1.path('/root/dns.key'));
    const path = h1.path('/etc/novacron/control.json');
    const command = ['/bin/echo', '{"matched": true, "texts": [], "addresses": [], "ttlSeconds": 0}'];
    writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), dnsHooks: { hosted: { command } } }));
    await h1.run(`systemctl restart novacron-control
      novacron dns add ${labZone} --server ${dns.address} --key-file dns.key; novacron dns add hosted.test --hook hosted
      novacron vm create named --image /home/images/small.qcow2 --memory 192M --address 198.18.1.99/24 --no-start
      novacron vm edit named 'names=[a.${labZone}]'; novacron dns check`);
    expect(await dns.resolver().resolve4(`a.${labZone}`)).toEqual(['198.18.1.99']);
    await h1.run(`novacron vm delete named --yes; novacron dns remove ${labZone}; novacron dns remove hosted.test`);
  });

  it('leave a directory with other files as it is', async () => {
    await h1.run('mkdir /srv/mixed; touch /srv/mixed/notes');
    expect(await printed(h1, 'novacron repository add mixed /srv/mixed --key-file key')).toContain('it also holds notes');
    expect(await h1.run('stat -c %a:%G /srv/mixed')).toBe('755:root\n');
  });

  it('change a choice when join is repeated', async () => {
    await expect(tier.join(h2, '--memory-dir /dev/shm/other')).rejects.toThrow('while VMs run here (web)');
    const [vmm] = tier.vmmsOf(h2, 'web');
    expect(await tier.join(h2, '--bridge br9 --images /srv/images')).toMatch(/\/srv\/images.*bridge br9/s);
    expect(JSON.parse(await h2.run('cat /etc/novacron/host.json')))
      .toMatchObject({ vmBridge: 'br9', imageDirectories: ['/srv/images', '/home/images'] });
    expect(tier.vmmsOf(h2, 'web')).toEqual([vmm]);
    expect(await h2.run('ip link show master br-vm')).toMatch(/: nv\w+/);
    await tier.join(h2, '--bridge br-vm');
  });

  it('use a repository that is mounted after their start', async () => {
    await h1.run('novacron vm stop web --grace 0');
    // Lazily, because a service may be reading or writing the repository at this moment.
    await Promise.all([h1, h2].map((machine) => machine.run(`mkdir /mnt/away
      mount --bind /mnt/backups /mnt/away; mount --make-private /mnt/away; umount --lazy /mnt/backups
      ${machine === h1 ? 'sed -i s,/mnt/guest-ram/a/b,/mnt/guest-ram/c, /etc/novacron/host.json' : ''}
      novacron services restart
      test -z "$(ls -A /mnt/backups)"; mount --bind /mnt/away /mnt/backups`)));
    expect(await printed(h1, 'novacron repository check backups')).toMatch(/usable by h1, h2, the control worker.*exit 0/s);
  });

  it('start with a comment in every configuration file', async () => {
    await h1.run("sed -i '1i // Ask before changing this.' /etc/novacron/*.json");
    expect(await printed(h1, 'novacron services start')).toMatch(/exit 0$/);
  });

  it('follow an edit of host.json, which a repeated init keeps', async () => {
    expect(await printed(h1, 'novacron init --memory-dir /mnt/guest-ram/a/b')).toMatch(/stays \/mnt\/guest-ram\/c.*exit 0/s);
    await h1.run('novacron vm create plain --image /home/images/small.qcow2 --memory 192M --host h1');
    expect(await h1.run('ls /mnt/guest-ram/c')).toMatch(/^plain\..*\.ram$/m);
    await tier.guestAddress(2);
  });

  const address = (verb: string) => runCommand(['ip', '-n', h1.namespace, 'address', verb, `${h1.address}/24`, 'dev', 'mgmt0']);
  let bootedAtMs = 0;

  it('wait for a mount and an address after a power cut', async () => {
    await h1.cutPower();
    await address('delete');
    await h1.boot();
    bootedAtMs = Date.now();
    await expect.poll(() => logOf(h1, 'runner'), patiently).toContain('waiting until these are mounted');
    expect(await h1.run('ls -A /mnt/guest-ram')).toBe('');
    await h1.run('mount /mnt/guest-ram');
    for (const unit of ['runner', 'ledger', 'authority', 'temporal', 'api']) {
      await expect.poll(() => logOf(h1, unit), patiently).toContain('waiting until this machine has the address');
    }
    expect(await printed(h1, 'novacron services start')).toMatch(/lacks the address.*exit 6/s);
  });

  it('report a mistake, slow its restarts down, and recover once it is corrected', async () => {
    await h2.run('sed -i s/vmBridge/vmBrigde/ /etc/novacron/host.json');
    expect(await printed(h2, 'novacron services restart')).toMatch(/runner: exited.*vmBrigde.*exit 6/s);
    await expect.poll(() => logOf(h2, 'runner'), patiently).toContain('the next start is in 30 s');
    await h2.run('sed -i s/vmBrigde/vmBridge/ /etc/novacron/host.json');
    await expect.poll(() => logOf(h2, 'runner'), patiently).toMatch(/next start is in 30 s.*serving locally/s);
  });

  it('boot the VMs when the address comes five minutes late', async () => {
    await sleep(Math.max(0, bootedAtMs + lateMs - Date.now()));
    expect(new Set(await restartsOf(h1, '*.service'))).toEqual(new Set([0]));
    console.info(await h1.run("systemctl show -p Id,CPUUsageNSec 'novacron-*.service' | xargs -n2"));
    await address('add');
    const cameAtMs = Date.now();
    await expect.poll(() => h1.attempt('novacron-host list').then(({ stdout }) => stdout), patiently).toMatch(/plain +running/);
    console.info(`address ${cameAtMs - bootedAtMs} ms late; the VM ran ${Date.now() - cameAtMs} ms after it`);
    await expect.poll(() => h1.novacron('status'), patiently).toMatchObject({ hosts: [{ state: 'open' }, { state: 'open' }] });
    expect(await h1.failedUnits()).toEqual([]);
    await h1.run('novacron repository check backups');
  }, 900_000);
});
