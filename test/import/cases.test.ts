/** Situations from other products' bug reports, with the real qemu-img and tar. */
import { execSync } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { VmResult } from '../../client/lifecycle.ts';
import { importVm, planImport, type ImportPlan, type ImportVmOptions } from '../../client/vm-import/imports.ts';
import { describeWith, missingPrograms } from '../support/lab-needs.ts';
import { contextWithImages } from './local-host.ts';

const cases = join(import.meta.dirname, 'cases');
const planOf = (file: string) => planImport(join(cases, file), {});
const changes = ({ changed }: ImportPlan): string => changed.map(({ item, reason }) => `${item}: ${reason}`).join('\n');

it('disk-ids-change: a SCSI disk keeps its id', async () => {
  expect((await planOf('disk-ids-change/100.conf')).spec.disks).toMatchObject([{ bus: 'scsi', serial: 'drive-scsi0' }]);
});

it('generation-id: the device and its value are kept', async () => {
  expect((await planOf('generation-id/100.conf')).spec)
    .toMatchObject({ generationId: true, sourceState: { generationId: '11111111-2222-4333-8444-555555555555' } });
});

it('ovf-card-off: a card that was not connected needs consent', async () => {
  const { spec, leftOut } = await planOf('ovf-card-off/off.ovf');
  expect(spec.nics).toEqual([]);
  expect(leftOut).toContainEqual({ item: 'network card 00:50:56:01:02:03', reason: 'its link is down', needsConsent: true });
});

it('ovf-disk-order: addresses order the disks, and the boot order is kept', async () => {
  expect((await planOf('ovf-disk-order/units.ovf')).spec.disks?.map(({ sourceImage }) => basename(sourceImage ?? '')))
    .toEqual(['system.vmdk', 'data.vmdk']);
  expect((await planOf('ovf-disk-order/boot.ovf')).spec.boot).toMatchObject({ order: ['disk1', 'disk0'] });
});

it("ovirt-ova: oVirt's own fields are kept", async () => {
  expect((await planOf('ovirt-ova/rhv.ovf')).spec).toMatchObject({ machineType: 'q35', boot: { firmware: 'uefi' },
    disks: [{ bus: 'scsi', serial: 'd0' }], nics: [{ macAddress: '56:6f:00:00:00:01', model: 'virtio' }] });
});

describeWith('cases with disks', missingPrograms('qemu-img'), () => {
  const vmdk = (name: string): string => `qemu-img create -f vmdk -o subformat=streamOptimized '${name}' 8M`;

  /** Runs a script in a copy of the case's folder, and imports a file from there. */
  function imported(name: string, script: string, file: string, options = (_folder: string): ImportVmOptions => ({})) {
    const folder = mkdtempSync(join(tmpdir(), 'import-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    cpSync(join(cases, name), folder, { recursive: true });
    execSync(script, { cwd: folder });
    return importVm(contextWithImages(() => join(folder, 'images')),
      { create: async () => ({ kind: 'completed' }) as VmResult }, join(folder, file), options(folder));
  }
  const chunks = `${vmdk('whole')}; split -d -a 9 -b 30000 whole disk.vmdk.`;
  const declared = `${chunks}; sed -i 's/ovf:href/ovf:chunkSize="30000" &/' plain.ovf`;
  const pack = (flags = ''): string => `tar ${flags} -cf a.ova plain.ovf disk*`;

  it.each([
    [vmdk('my disk.vmdk'), 'escaped.ovf'], [vmdk('my%20disk.vmdk'), 'escaped.ovf'],
    [`${vmdk('disk.vmdk.000000000')}; ${pack()}`, 'a.ova'], [`${declared}; ${pack()}`, 'a.ova'],
  ])('ova-disk-not-found: package %# is imported', async (script, file) => {
    expect(await imported('ova-disk-not-found', script, file)).toMatchObject({ kind: 'completed' });
  });

  it.each([
    [`truncate -s 8M disk.vmdk; ${pack('--sparse')}`, /member disk.vmdk is .*sparse.*tar -xf/],
    [`truncate -s 8M disk.vmdk; ${pack('--sparse --format=posix')}`, /member disk.vmdk is .*sparse.*tar -xf/],
    [`${vmdk('disk-1.vmdk')}; ${pack()}`, /no such file.*has disk-1.vmdk.*tar -xf/],
    [`${chunks}; ${pack()}`, /disk.vmdk.000000002.*chunks or snapshots/],
    [`${declared}; rm *001; ${pack()}`, /chunk 1 is missing/],
    [`${declared}; echo 'SHA1(disk.vmdk.000000001)= 00' >disk.mf; ${pack()}`, /001: it does not match/],
  ])('ova-disk-not-found: refusal %# names the member and what to do', async (script, why) => {
    await expect(imported('ova-disk-not-found', script, 'a.ova')).rejects.toThrow(why);
  });

  it('members of an archive that nothing uses are listed', async () => {
    const { leftOut } = await imported('ova-disk-not-found', `${vmdk('disk.vmdk')}; ${pack()} escaped.ovf`, 'a.ova');
    expect(leftOut.map(({ item }) => item).filter((item) => item.startsWith('file '))).toEqual(['file escaped.ovf']);
  });

  it('ovf-size-is-capacity: a whole image is imported with a note, and a short raw one is refused', async () => {
    expect(changes(await imported('ovf-size-is-capacity', vmdk('disk.vmdk'), 'export.ovf'))).toMatch(/ovf:size.*capacity/);
    await expect(imported('ovf-size-is-capacity', 'truncate -s 4M disk.raw; sed -i s/vmdk/raw/ export.ovf', 'export.ovf'))
      .rejects.toThrow(/cut off/);
  });

  it('proxmox-same-volume-name: one file is never two volumes, and a wrong size is refused or named', async () => {
    const run = (sources: Record<string, string>) => imported('proxmox-same-volume-name',
      'truncate -s 4M vm-120-disk-0.raw other.raw', '120.conf', (folder) =>
        ({ sources: Object.fromEntries(Object.entries(sources).map(([name, file]) => [name, join(folder, file)])) }));
    await expect(run({})).rejects.toThrow(/--source scsi0=FILE --source scsi1=FILE/);
    await expect(run({ scsi0: 'other.raw' })).rejects.toThrow(/4.* MiB.*64.* MiB.*--source scsi1=FILE/);
    expect(changes(await run({ scsi1: 'other.raw' }))).toMatch(/scsi1: .*4.* MiB.*64.* MiB/);
  });
});
