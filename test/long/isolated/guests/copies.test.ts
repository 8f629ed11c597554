/** The Debian guest's disk in a real helper guest, and the prepared copy on other hardware. */
import { execFile, execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { guestProblems } from '../../../../contracts/cloud/guest.ts';
import { currentBranch } from '../../../../contracts/recovery/repository.ts';
import type { PointSource } from '../../../../contracts/recovery/restore.ts';
import { mib } from '../../../../contracts/units.ts';
import { placeDebianImage } from '../../../../lab/debian-guest/image.ts';
import { Repository } from '../../../../lib/repository/repository.ts';
import { accepted } from '../../../../runners/cloud/download.ts';
import { discardCopy, inspectCopy, prepareCopy } from '../../../../runners/cloud/guest-copy.ts';
import { idOf } from '../../../../runners/cloud/upload.ts';
import { describeWith, missingPrograms, missingRoot } from '../../../support/lab-needs.ts';
import { spec } from '../../../support/ledger-fixtures.ts';

const [vm, run, disks] = ['db', 'move-test', ['root', 'data']];
const { signal } = new AbortController();
/** As in a VM that was made on EC2, with a data disk by its path. */
const settings = {
  '/etc/fstab': 'LABEL=root / ext4 rw 0 0\nLABEL=ESP /boot/efi vfat noauto,x-systemd.automount\n/dev/vdb /srv ext4 nofail\n',
  '/etc/systemd/network/10-eth0.network': '[Match]\nMACAddress=0a:00:00:00:00:01\n[Network]\nDHCP=yes\n',
  '/var/lib/cloud/instance/datasource': 'DataSourceEc2Local: DataSourceEc2Local\n',
  '/etc/hostname': 'kept-name\n',
  '/etc/novacron/health': `#!/bin/sh
    mountpoint /srv && ip address | grep 10.0.2.15 || exit 1
    for n in 1 2 3; do echo "$(uname -n) has its disk and address" >/dev/ttyS0; sleep 1; done; poweroff -ff`,
};

describeWith('a copy of a guest', [...missingRoot(), ...missingPrograms('guestfish')], () => {
  let folder: string;
  let repository: Repository;
  let point: PointSource;
  const image = (disk: string) => ({ path: join(folder, disk), format: 'raw' } as const);
  const call = (name: string, ...words: string[]) => execFileSync(name, words, { cwd: folder, stdio: 'pipe' });
  const rootPartition = `root?offset=${34 * mib}`;

  beforeAll(async () => {
    folder = mkdtempSync('/var/tmp/nc-');
    call('qemu-img', 'convert', '-O', 'raw', await placeDebianImage(folder), 'root');
    call('/usr/sbin/mke2fs', '-t', 'ext4', 'data', '16M');
    const edit = (command: string) => call('/usr/sbin/debugfs', '-w', '-R', command, rootPartition);
    for (const path of ['/etc/novacron', '/var/lib/cloud', '/var/lib/cloud/instance']) edit(`mkdir ${path}`);
    for (const [path, text] of Object.entries(settings)) {
      writeFileSync(join(folder, 'file'), text, { mode: 0o755 });
      edit(`rm ${path}`);
      edit(`write file ${path}`);
    }
    repository = new Repository({ url: `file://${folder}/store`, key: 'a1'.repeat(32), credentials: {} });
    await repository.check({ create: true });
    const { writer } = accepted(await repository.openWriter({ vm, branch: 'main', epoch: 1, spoolDirectory: folder }));
    for (const disk of disks) await writer.capture({ disk, source: image(disk), bitmap: null, upload: true });
    const { sequence } = accepted(await writer.commit({ capturedAtMs: Date.now(), consistency: 'crash',
      spec: spec({ disks: disks.map((name) => ({ ...spec().disks[0]!, name })) }) }));
    await writer.close();
    point = { repository: 'hub', vm, branch: 'main', sequence };
  }, 1_800_000);
  afterAll(() => rmSync(folder, { recursive: true, force: true }));

  it('is inspected in the time given, and its problems are named', async () => {
    await expect(inspectCopy(repository, { point, run, mode: 'inspect', timeoutMs: 1_000 }, signal))
      .rejects.toMatchObject({ code: 'cloud/guest', detail: expect.stringContaining('too long') });
    const guest = await inspectCopy(repository, { point, run, mode: 'inspect' }, signal);
    expect(guestProblems(guest, 'gcp', 'uefi')).toEqual([
      'the initramfs lacks virtio_scsi, sd_mod', '/etc/fstab names /dev/vdb, not a UUID',
      'a new network card would not use DHCP', expect.stringContaining('old provider')]);
  }, 1_800_000);

  it('is prepared once, beside the VM\'s history, and keeps disk, network and name on SCSI', async () => {
    const prepared = await prepareCopy(repository, { point, run }, signal);
    expect(guestProblems(prepared.guest, 'gcp', 'uefi')).toEqual([]);
    expect(await prepareCopy(repository, { point, run }, signal)).toEqual(prepared);
    expect(currentBranch(await repository.listBranches(vm))?.newest).toMatchObject(idOf(point));

    const reader = await repository.openPoint(idOf(prepared.point));
    let changedBytes = 0;
    for await (const { length } of reader.extents({ disk: 'root', since: idOf(point) })) changedBytes += length;
    expect(changedBytes).toBeLessThan(64 * mib);
    for (const disk of disks) await reader.patch({ disk, target: image(disk) });
    await reader.close();
    await discardCopy(repository, vm, run);
    expect(await repository.listPins(vm)).toEqual([]);
    expect((await repository.listBranches(vm)).filter(({ newest }) => newest)).toMatchObject([{ branch: 'main' }]);

    call('/usr/sbin/e2fsck', '-fn', rootPartition);
    const { stdout } = await promisify(execFile)('qemu-system-x86_64', [
      '-m', '512', '-nographic', '-no-reboot', '-nic', 'user,restrict=on,model=virtio', '-device', 'virtio-scsi',
      ...disks.flatMap((disk) => ['-drive', `if=none,format=raw,id=${disk},file=${disk}`, '-device', `scsi-hd,drive=${disk}`]),
    ], { cwd: folder, timeout: 600_000 });
    expect(stdout).toContain('kept-name has its disk and address');
  }, 1_800_000);
});
