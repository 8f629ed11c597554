/** Bad input, foreign resources and launches that fail or arrive late. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { describe, expect, it } from 'vitest';
import { openCloud, sweep } from '../../../cloud-adapters/index.ts';
import { patchedDisk, probeBootSector } from '../../../cloud-adapters/probe-disk.ts';
import type { VmShape } from '../../../contracts/cloud/adapter.ts';
import { cloudConfig, cloudProviders } from '../../../contracts/cloud/config.ts';
import type { CloudProvider } from '../../../contracts/cloud/config.ts';
import { gib, mib } from '../../../contracts/units.ts';
import { readAt } from '../../../lab/cloud/disk-files.ts';
import { cloudStage } from '../../support/cloud-stage.ts';

const key = { run: 'mine', name: 'vm' };
const source = patchedDisk(mib, [probeBootSector()]);
const launchCall = { aws: 'RunInstances', azure: 'virtualMachines.createOrUpdate', gcp: 'instances.insert' };
const rights = {
  aws: ['ec2:RunInstances', 'ebs:PutSnapshotBlock'],
  azure: ['Microsoft.Compute/virtualMachines/write', 'Microsoft.Storage/storageAccounts/blobServices/containers/blobs/write'],
  gcp: ['compute.instances.create', 'storage.objects.create'],
};

async function preparedStage(provider: CloudProvider) {
  const stage = await cloudStage(provider, { boots: false });
  const { adapter, instanceType } = stage;
  const disks = [await adapter.write({ key, source })];
  return { ...stage, prepared: await adapter.prepare({ key, instanceType, firmware: 'uefi', disks }) };
}

describe.each(cloudProviders)('%s', (provider) => {
  it('names bad input in the preflight, before anything exists', async () => {
    const { cloud, instanceType, directory } = await cloudStage(provider, { boots: false });
    const found = async (change: { config?: object; faults?: object; shape?: Partial<VmShape> }) => {
      const before = { ...cloud.faults };
      Object.assign(cloud.faults, change.faults);
      const adapter = await openCloud(cloudConfig.parse({ ...cloud.config, ...change.config }));
      const findings = await adapter.preflight({ instanceType, firmware: 'bios', diskBytes: [gib], ...change.shape });
      Object.assign(cloud.faults, before);
      return findings.map(({ kind, detail }) => `${kind}: ${detail}`).join('\n');
    };
    expect(await found({})).toBe('');
    expect(await found({ faults: { hasExpiredCredentials: true } })).toMatch(/^credentials: .*$/);
    expect(await found({ config: { credentialsFile: join(directory, 'absent') } })).toMatch(/^credentials: .*absent/);
    writeFileSync(join(directory, 'wrong'), 'not-the-secret');
    expect(await found({ config: { credentialsFile: join(directory, 'wrong') } })).toMatch(/^credentials: (?!.*not-the-secret)/);
    for (const right of rights[provider]) {
      expect(await found({ faults: { deniedPermissions: [right] } })).toContain(`denied: ${right}`);
    }
    expect(await found({ faults: { vcpuQuota: 0 } })).toMatch(/^quota: .*0 of 0/);
    expect(await found({ config: { region: 'nowhere-1' } })).toMatch(/^rejected: .*(region|location)/);
    expect(await found({ config: { subnet: 'absent' } })).toMatch(/^(not-found|rejected): .*absent/);
    expect(await found({ shape: { diskBytes: [gib, 100_000 * gib] } })).toMatch(/^rejected: a disk of 97.7 TiB/);
    expect(await found({ shape: { instanceType: 'huge' } })).toMatch(/^rejected: instance type huge/);
    expect(await found({ shape: { diskBytes: Array(40).fill(gib) } })).toMatch(/takes at most \d+ disks/);
    expect(cloud.leftovers()).toEqual([]);
  });

  it('reports a lack of quota or capacity at launch, and leaves nothing', async () => {
    const { cloud, adapter, prepared } = await preparedStage(provider);
    cloud.faults.vcpuQuota = 0;
    await expect(adapter.launch(prepared)).rejects.toMatchObject({ code: 'cloud/quota' });
    Object.assign(cloud.faults, { vcpuQuota: 8, hasCapacity: false });
    for (const _attempt of [1, 2]) await expect(adapter.launch(prepared)).rejects.toMatchObject({ code: 'cloud/capacity' });
    await adapter.revoke(prepared);
    await sweep(adapter, key.run);
    expect([cloud.leftovers(), cloud.runningVms()]).toEqual([[], []]);
  });

  it('completes a launch once there is capacity again', async () => {
    const { cloud, adapter, prepared } = await preparedStage(provider);
    cloud.faults.hasCapacity = false;
    await expect(adapter.launch(prepared)).rejects.toMatchObject({ code: 'cloud/capacity' });
    cloud.faults.hasCapacity = true;
    const { id } = await adapter.launch(prepared);
    expect(cloud.runningVms()).toEqual([id]);
  });

  it('starts no VM when a launch request arrives after revoke', async () => {
    const { cloud, adapter, prepared } = await preparedStage(provider);
    cloud.faults.onRequest = async (operation) => {
      if (operation === launchCall[provider]) await adapter.revoke(prepared);
      return undefined;
    };
    await expect(adapter.launch(prepared)).rejects.toMatchObject({ name: 'CodedError' });
    expect(cloud.requests).toContain(launchCall[provider]);
    expect(cloud.runningVms()).toEqual([]);
  });

  it('revokes a launch that was accepted and does not show yet', async () => {
    const { cloud, adapter, prepared } = await preparedStage(provider);
    const worker = new AbortController();
    cloud.faults.lagMs = 150;
    cloud.faults.onRequest = (operation) => { if (operation === launchCall[provider]) worker.abort(); return undefined; };
    await expect(adapter.withSignal(worker.signal).launch(prepared)).rejects.toMatchObject({ name: 'AbortError' });
    await adapter.revoke(prepared);
    expect(cloud.runningVms()).toEqual([]);
    await sweep(adapter, key.run);
    expect([cloud.leftovers(), cloud.runningVms()]).toEqual([[], []]);
  });

  it('reads and stops a foreign VM, and deletes nothing of another owner or run', async () => {
    const { cloud, adapter, directory, prepared } = await preparedStage(provider);
    writeFileSync(join(directory, 'disk'), 'foreign bytes');
    const foreign = await cloud.createForeignVm([join(directory, 'disk')]);
    const mine = await adapter.launch(prepared);
    expect(mine.firmware).toBe('uefi');
    const stranger = await openCloud({ ...cloud.config, owner: 'stranger' });
    const before = cloud.leftovers();
    expect([await sweep(stranger, key.run), await sweep(adapter, 'min')]).toEqual([[], []]);
    await expect(stranger.remove({ kind: 'vm', id: mine.id, run: key.run })).rejects.toThrow('was not created by');
    await expect(adapter.remove({ kind: 'vm', id: foreign, run: key.run })).rejects.toThrow('was not created by');
    expect(cloud.leftovers()).toEqual(before);

    const [point] = await adapter.capture(foreign, { run: 'adopted', name: '' });
    const disk = await adapter.open(point!);
    expect(Buffer.from(await disk.read(0, 13)).toString()).toBe('foreign bytes');
    expect(new Set((await adapter.owned()).map(({ run }) => run))).toEqual(new Set(['mine', 'adopted']));
    for (const run of ['mine', 'adopted']) await sweep(adapter, run);
    expect([cloud.leftovers(), cloud.runningVms()]).toEqual([[], [foreign]]);
    const error = await disk.read(8 * mib, 1).then(() => disk.read(0, 2 * gib)).catch((thrown: unknown) => thrown);
    expect(inspect(error, { depth: 9 })).toMatch(/^CloudError(?![^]*(sig=|Bearer|upload_id))/);
    await adapter.stop(foreign, false);
    expect(await adapter.describe(foreign)).toMatchObject({ power: 'stopped', diskBytes: [gib] });
  });
});

it('fills the holes of an encrypted EBS snapshot', async () => {
  const { cloud, adapter, instanceType } = await cloudStage('aws', { boots: false });
  cloud.faults.encryptsByDefault = true;
  const disks = [await adapter.write({ key, source })];
  const { id } = await adapter.launch(await adapter.prepare({ key, instanceType, firmware: 'bios', disks }));
  for (const offset of [mib / 2, gib - mib / 2]) {
    expect(readAt(cloud.diskFiles(id)[0]!, offset, 512).some(Boolean)).toBe(false);
  }
});

/** The test clouds prove something only if they notice wrong bytes. */
it.each([
  ['aws', 'CompleteSnapshot', /snapshot .* failed/],
  ['azure', 'PutPage', /InvalidVhd/],
  ['gcp', 'objects.insert', /INVALID_IMAGE_FILE/],
] as const)('the test cloud of %s refuses a wrongly finished disk', async (provider, call, refusal) => {
  const { cloud, adapter, instanceType } = await cloudStage(provider, { boots: false });
  cloud.faults.onRequest = (operation, { url, headers, body }) => {
    if (operation !== call) return undefined;
    const changed = headers as Record<string, string | undefined>;
    Object.assign(changed, { 'x-amz-changedblockscount': '7', 'content-md5': undefined, 'x-goog-hash': undefined });
    // One bit of the VHD footer's checksum, or of the archive's CRC.
    const at = body.length === 512 ? 67 : url.searchParams.get('name')?.endsWith('/tail') ? body.length - 8 : null;
    if (at !== null) body[at] = body[at]! ^ 1;
    return undefined;
  };
  await expect(adapter.write({ key, source })
    .then((point) => adapter.prepare({ key, instanceType, firmware: 'bios', disks: [point] }))).rejects.toThrow(refusal);
});
