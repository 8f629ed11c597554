/** Both guests under KVM, on an emulated machine that has joined a cluster from the package. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { vmName } from '../../../contracts/identity.ts';
import { placeGuestImage } from '../../guest-image.ts';
import type { GuestImage } from '../../guest-image.ts';
import {
  emulatedMsMax, nestedKernelOptions, quoted,
} from '../../machines/emulated/emulated-machine.ts';
import { FullTier } from '../../machines/emulated/full-tier.ts';
import { vmBridge } from '../../network/plan.ts';
import type { GuestOrder } from '../engine.ts';
import { specOf } from '../engines/direct.ts';
import { qemuOptions } from '../engines/qemu-process.ts';
import { tell } from '../surroundings.ts';
import { loadedGuest } from './series.ts';
import type { GuestHost, GuestSettings } from './series.ts';
import { guestEngines } from './summary.ts';

async function createVm(tier: FullTier, guest: GuestOrder, image: GuestImage): Promise<void> {
  const spec = specOf({ vm: vmName('bench'), guest, image });
  const nics = [{ name: 'n0', macAddress: guest.macAddress, segment: 'default' }];
  await tier.control.run('cat >bench.json; novacron vm create --spec bench.json --host h2',
    JSON.stringify({ ...spec, nics }));
}

async function startPlainQemu(tier: FullTier, guest: GuestOrder, image: GuestImage): Promise<void> {
  const [tap, diskPath] = ['plain0', '/var/lib/plain.raw'];
  const options = qemuOptions({
    name: 'plain', guest, image, tap, diskPath, incoming: false, accelerator: 'kvm',
    controlSocket: '/run/plain.q', observerSocket: '/run/plain.o',
  });
  await tier.hosts.h2.run(`truncate -s ${guest.diskBytes} ${diskPath}
    ip tuntap add ${tap} mode tap
    ip link set ${tap} master ${vmBridge} up
    qemu-system-x86_64 -daemonize ${options.map(quoted).join(' ')}`);
}

const starters = { direct: createVm, qemu: startPlainQemu };

/** Also returns the guest image as the machines see it. */
async function raiseTier(descriptionPath: string): Promise<[FullTier, GuestImage]> {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-kvm-'));
  const inside = (path: string): string => join('/var/lib/novacron/images', basename(path));
  try {
    const image = placeGuestImage(folder, descriptionPath);
    return [await FullTier.raise([image.kernel, image.initrd]), {
      ...image, kernel: inside(image.kernel), initrd: inside(image.initrd),
      kernelCommandLine: nestedKernelOptions,
    }];
  } finally {
    rmSync(folder, { recursive: true });
  }
}

export async function onKvmHost(
  settings: GuestSettings, work: (host: GuestHost) => Promise<void>,
): Promise<void> {
  tell('building a control machine and an emulated host');
  const [tier, image] = await raiseTier(settings.guest);
  const leave = (): void => void tier.lower().finally(() => process.exit(130));
  process.once('SIGINT', leave).once('SIGTERM', leave);
  const contenders = guestEngines.map((engine, index) => {
    const guest = loadedGuest(settings.memory, image, index);
    const pid = `$(pgrep -a qemu-system | grep -F ${guest.macAddress} | cut -d ' ' -f 1)`;
    return {
      engine, guest, vm: { boot: () => starters[engine](tier, guest, image) },
      smaps: () => tier.hosts.h2.run(`cat /proc/${pid}/smaps`),
    };
  });
  try {
    tell('booting and joining the emulated host, which takes minutes');
    await tier.formCluster([tier.hosts.h2]);
    await work({ lab: tier.lab, image, contenders, bootMsMax: emulatedMsMax });
  } finally {
    await tier.lower();
  }
}
