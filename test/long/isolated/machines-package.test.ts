/** The Debian package under real systemd: lintian, installation, two versions, removal and purge. */
import { copyFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { OutsideClient } from '../../../lab/client/outside-client.ts';
import { runCommand } from '../../../lab/command.ts';
import { placeGuestImage } from '../../../lab/guest-image.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import { buildCheckoutDeb } from '../../../lab/machines/installation.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { version } from '../../../lib/installation.ts';
import { describeWith, missingForLab, missingPrograms } from '../../support/lab-needs.ts';
import { releasedDeb } from '../../support/released-package.ts';

const name = `novacron-${version}`;

describeWith('the Debian package', [...missingForLab(), ...missingPrograms('lintian', 'man')], () => {
  let tier: FastTier;
  let h1: Machine;
  let client: OutsideClient;
  let [deb, install] = ['', ''];
  const linesOf = async (script: string) => (await h1.run(script)).split('\n').filter((line) => line !== '');
  const systemFiles = () => linesOf(
    "shopt -s nullglob; find /usr /opt/* /etc/systemd /etc/alternatives /var/cache -iname '*novacron*' -prune");
  const guestAnswers = async () => (await client.witness({ op: 'status' })).bootId;

  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 1, system: 'bare' });
    h1 = tier.machine(1);
    deb = buildCheckoutDeb(tier.media);
    install = `dpkg --install /media/${basename(deb)}`;
  }, 900_000);
  afterAll(async () => {
    await client?.close();
    await tier?.lower();
  });

  it('has no error that lintian finds', async () => {
    // `npm run package` compresses with xz.
    const uncompressed = 'uses-no-compression-for-control-tarball,uses-no-compression-for-data-tarball';
    await runCommand(['lintian', '--allow-root', '--display-level', '=error', '--fail-on', 'error',
      '--dont-check-part', 'binaries/spelling', '--suppress-tags', uncompressed, deb], { timeoutMs: 1_200_000 });
  }, 1_200_000);

  it("applies its settings at once, below the administrator's, and brings manuals", async () => {
    await h1.run("mkdir -p /etc/sysctl.d; echo 'net.ipv4.tcp_wmem = 4096 16384 1000000' >/etc/sysctl.d/90-own.conf");
    await h1.run(install);
    expect(await linesOf('cut -f3 /proc/sys/net/ipv4/tcp_[rw]mem; stat -c %a /dev/shm/novacron')).toEqual(['67108864', '1000000', '711']);
    for (const [program, text] of [['novacron', 'novacron vm create'], ['novacron-host', '--grace'], ['novacron-ledger', 'verify']]) {
      const page = join(tier.media, 'page.1');
      writeFileSync(page, await h1.run(`zcat /usr/share/man/man1/${program}.1.gz`));
      expect(await runCommand(['man', '--local-file', page])).toContain(text);
    }
    expect(await linesOf(`. /usr/share/bash-completion/completions/novacron.bash
      COMP_WORDS=(novacron migr); COMP_CWORD=1; _novacron; printf '%s\\n' "\${COMPREPLY[@]}"
      novacron schema apply | cmp - /opt/novacron/schemas/apply.json
      test -s /usr/share/zsh/vendor-completions/_novacron -a -s /usr/share/fish/vendor_completions.d/novacron.fish`))
      .toEqual(['migrate', 'migration']);
  });

  it('makes a cluster without a download, and has the commands of the manual', async () => {
    expect((await h1.attempt('command -v temporal')).code).toBe(1);
    await h1.run('novacron init');
    await h1.run(`novacron vm create web --image ${await tier.placeSmallGuest()} --memory 192M`);
    client = await tier.outsideClient();
    expect(await h1.novacron('temporal prepare')).toMatchObject({ ok: true, isNew: false });
    expect(await h1.novacron('temporal prepare --from /etc/novacron/control.json')).toMatchObject({ ok: true });
    expect(await h1.novacron('temporal prepare --from /etc/novacron/ledger.json')).toMatchObject({ exitCode: 2 });
    const ledger = (words: string) => h1.run(`novacron-ledger ${words} --config /etc/novacron/ledger.json`);
    expect(await ledger('dump')).toMatch(/^vm web /m);
    expect(JSON.parse(await ledger('verify --json'))).toMatchObject({ problems: [] });
    await ledger('backup --to /root/ledger');
    await h1.run('/opt/novacron/temporal/temporal-sql-tool --help; /opt/novacron/temporal/temporal-server --version');
    console.log(await h1.run(`du -sm /opt/${name}
      for pid in $(cat /sys/fs/cgroup/system.slice/novacron-*.service/cgroup.procs); do
        echo $(grep -E '^(VmRSS|Name)' /proc/$pid/status) $(cut -d/ -f3 /proc/$pid/cgroup | tail -1); done`));
  });

  it('leaves a running cluster alone when another version comes and goes', async () => {
    copyFileSync(await releasedDeb(), join(tier.media, 'released.deb'));
    const state = async () => [await systemFiles(), await h1.run("systemctl show -p MainPID -p UnitFileState 'novacron-*.service' | sort")];
    const before = await state();
    await h1.run('dpkg --install /media/released.deb');
    expect(await h1.run('novacron --version')).toContain(version);
    await h1.run('dpkg --purge novacron-0.2.0');
    expect(await state()).toEqual(before);
  }, 1_200_000);

  it('is not removed while that would pause a VM', async () => {
    const { kernel, initrd, kernelCommandLine: commandLine } = placeGuestImage(h1.path('/var/lib/novacron/images'));
    const inside = (path: string) => `/var/lib/novacron/images/${basename(path)}`;
    writeFileSync(h1.path('/root/leased.json'), JSON.stringify({ name: 'leased', memory: '192MiB', failover: 'automatic',
      disks: [], nics: [], boot: { kind: 'kernel', kernel: inside(kernel), initrd: inside(initrd), commandLine } }));
    await h1.run('novacron vm create --spec leased.json');
    expect(await h1.attempt(`dpkg --remove ${name}`)).toMatchObject({ code: 1, stderr: expect.stringMatching(/not removed.*automatic failover/) });
    await h1.run('novacron vm stop leased --grace 0; novacron vm delete leased --yes; novacron status');
  });

  it('is removed and purged under a running VM, which a new installation adopts', async () => {
    const [bootId, vmms] = [await guestAnswers(), tier.vmmsOf(h1, 'web')];
    await client.startWriting();
    expect(await h1.attempt(`dpkg --remove ${name}`)).toMatchObject({ code: 0, stderr: expect.stringMatching(/VMs keep running/) });
    expect(await linesOf("systemctl list-units --plain --no-legend 'novacron-*'.{service,socket}; find /etc/systemd -xtype l -name 'novacron*'")).toEqual([]);
    expect(await h1.run(`dpkg --purge ${name}`)).toMatch(/kept \/var\/lib\/novacron$/m);
    expect(await systemFiles()).toEqual([]);
    expect(await h1.run(install)).toMatch(/novacron services start/);
    await h1.run('novacron services start');
    await client.stopWriting();
    expect(await client.readBack()).toMatchObject({ lostWrites: 0, connectionLost: false });
    expect([await guestAnswers(), tier.vmmsOf(h1, 'web')]).toEqual([bootId, vmms]);
    await h1.run('novacron vm stop web');
  });

  it("leaves a stopped VM's files as they are, and a machine that boots cleanly", async () => {
    const digests = () => linesOf('find /var/lib/novacron/vms/web -type f -exec sha256sum {} + | sort');
    const before = await digests();
    expect(before.join()).toContain('/vms/web/disks');
    await h1.run(`dpkg --purge ${name}`);
    await h1.reboot();
    expect(await digests()).toEqual(before);
    expect(await h1.failedUnits()).toEqual([]);
  });

  it('leaves the units and commands of the older version when it goes', async () => {
    await h1.run(`dpkg --install /media/released.deb; ${install}; dpkg --purge ${name}`);
    expect(await h1.run('novacron --version')).toContain('0.2.0');
    await h1.run('for unit in /lib/systemd/system/novacron-*; do cmp $unit /opt/novacron/infra/host/${unit##*/}; done');
    expect(await linesOf("find /usr /etc -xtype l -iname '*novacron*'")).toEqual([]);
  });
});
