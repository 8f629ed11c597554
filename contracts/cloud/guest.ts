/** What a guest needs in order to boot in a cloud. Pure; the host runner collects the facts. */
import { z } from 'zod';
import type { Firmware } from './adapter.ts';
import type { CloudProvider } from './config.ts';
import { cloudTraits } from './traits.ts';

const words = z.array(z.string().max(200)).max(64);

export const guestFacts = z.strictObject({
  /** Of the kernel that boots next. */
  kernel: z.string().max(200),
  /** Drivers that are built in or in the initramfs. */
  bootDrivers: words,
  /** Drivers that are built in or on the root file system. */
  drivers: words,
  /** Disks that /etc/fstab or the kernel command line name by a path that will change. */
  devicePaths: words,
  hasSerialConsole: z.boolean(),
  hasFallbackLoader: z.boolean(),
  hasDhcp: z.boolean(),
  /** False if cloud-init would treat the VM as a new instance. */
  keepsIdentity: z.boolean(),
  hasHealthUnit: z.boolean(),
});
export type GuestFacts = z.infer<typeof guestFacts>;

/** The line that a prepared guest prints on its console once it has booted. */
export const healthLine = 'novacron-health: ok';

/** The console text that shows a finished boot. */
export const healthTextOf = (guest: GuestFacts | null): string =>
  (guest?.hasHealthUnit === true ? healthLine : 'login:');

/** The reasons why the guest would not work at that provider; empty if there are none. */
export function guestProblems(
  guest: GuestFacts, provider: CloudProvider, firmware: Firmware,
): string[] {
  const { diskDrivers, networkDrivers } = cloudTraits[provider];
  const absent = [...diskDrivers, ...networkDrivers]
    .filter((name) => !guest.drivers.includes(name));
  const unloaded = diskDrivers
    .filter((name) => !guest.bootDrivers.includes(name) && !absent.includes(name));
  const checks: readonly (readonly [isBad: boolean, problem: string])[] = [
    [absent.length > 0, `kernel ${guest.kernel} has no ${absent.join(', ')}: install one that has`],
    [unloaded.length > 0, `the initramfs lacks ${unloaded.join(', ')}`],
    [guest.devicePaths.length > 0, `/etc/fstab or the kernel command line names ${
      guest.devicePaths.join(', ')}, not a UUID`],
    [firmware === 'uefi' && !guest.hasFallbackLoader,
      'there is no EFI/BOOT/BOOTX64.EFI, and UEFI boot entries do not move'],
    [!guest.hasSerialConsole, 'the kernel command line lacks console=ttyS0'],
    [!guest.hasDhcp, 'a new network card would not use DHCP'],
    [!guest.keepsIdentity, 'cloud-init would replace the host name and SSH host keys'],
  ];
  return checks.filter(([isBad]) => isBad).map(([, problem]) => problem);
}
