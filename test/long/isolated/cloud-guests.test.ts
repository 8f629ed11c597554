/** Linux boots in each test cloud from the uploaded bytes alone, and only with the right drivers. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { sweep } from '../../../cloud-adapters/index.ts';
import { cloudProviders } from '../../../contracts/cloud/config.ts';
import type { CloudProvider } from '../../../contracts/cloud/config.ts';
import { buildBootDisk } from '../../../lab/cloud/guest/disk.ts';
import type { BootDiskOptions } from '../../../lab/cloud/guest/disk.ts';
import { cloudStage, fileSource } from '../../support/cloud-stage.ts';

async function launchGuest(provider: CloudProvider, options: BootDiskOptions) {
  const { cloud, adapter, directory, instanceType } = await cloudStage(provider);
  const [path, key] = [join(directory, 'disk.raw'), { run: 'guest', name: 'vm' }];
  await buildBootDisk(path, options);
  const disks = [await adapter.write({ key, source: fileSource(path) })];
  const prepared = await adapter.prepare({ key, instanceType, firmware: 'bios', disks });
  const { id } = await adapter.launch(prepared);
  const consoleShows = (text: string) =>
    expect.poll(() => adapter.console(id), { timeout: 90_000, interval: 500 }).toContain(text);
  return { cloud, adapter, prepared, id, consoleShows };
}

describe.each(cloudProviders)('%s', (provider) => {
  it('boots Linux isolated, serves after connect, and shuts down cleanly', async () => {
    const { cloud, adapter, prepared, id, consoleShows } =
      await launchGuest(provider, { script: 'echo "serving from $(ls /data/boot/grub)"' });
    await consoleShows('serving from grub.cfg');
    expect(cloud.guestPort(id, 6379)).toBeNull();
    await adapter.connect(prepared);
    const redis = connect(cloud.guestPort(id, 6379) ?? 0, '127.0.0.1');
    redis.write('PING\r\n');
    expect(String(await once(redis, 'data'))).toBe('+PONG\r\n');
    redis.destroy();
    await adapter.stop(id, false);
    expect(cloud.runningVms()).toEqual([]);
    await sweep(adapter, 'guest');
    expect(cloud.leftovers()).toEqual([]);
  });

  const driver = { aws: 'ena', azure: 'hv_storvsc', gcp: 'virtio_scsi' }[provider];
  it(`notices a guest without ${driver}`, async () => {
    const { cloud, adapter, prepared, id, consoleShows } =
      await launchGuest(provider, { withoutDrivers: [driver] });
    await consoleShows(`the guest lacks ${driver}`);
    await adapter.connect(prepared);
    expect(cloud.guestPort(id, 6379)).toBeNull();
  });
});
