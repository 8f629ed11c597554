/** What a guest needs in order to work on other hardware. Pure; guest.sh collects the facts. */
import { z } from 'zod';
import type { Firmware } from './adapter.ts';
import type { CloudProvider } from './config.ts';
import { cloudTraits } from './traits.ts';

/** `check` refuses a guest that would not work at the target; `prepare` corrects it first. */
export const guestMode = z.enum(['check', 'prepare', 'trust']);
export type GuestMode = z.infer<typeof guestMode>;

const words = z.array(z.string().max(200)).max(64);

export const guestFacts = z.strictObject({
  /** Of the kernel that boots next. */
  kernel: z.string().max(200),
  /** Drivers that are built in or in the initramfs. */
  bootDrivers: words,
  /** Drivers that are built in or on the root file system. */
  drivers: words,
  /** Disks that the guest's settings name by a path that will change. */
  devicePaths: words,
  hasSerialConsole: z.boolean(),
  hasFallbackLoader: z.boolean(),
  hasDhcp: z.boolean(),
  /** False if cloud-init would treat the VM as a new instance. */
  keepsIdentity: z.boolean(),
  hasHealthUnit: z.boolean(),
});
export interface GuestFacts extends z.infer<typeof guestFacts> {
  /**
   * The problems of disks, network and identity by name. Absent if there are none, as for every
   * guest that the ledger records, and from a runner of release 0.2.0.
   */
  readonly settings?: { readonly fixable: readonly string[]; readonly manual: readonly string[] };
}

export type GuestTarget = CloudProvider | 'host';

/** The line that a prepared guest prints on its console once it has booted. */
export const healthLine = 'novacron-health: ok';

/** The console text that shows a finished boot. */
export const healthTextOf = (guest: GuestFacts | null): string =>
  (guest?.hasHealthUnit === true ? healthLine : 'login:');

const hostDrivers = { diskDrivers: ['virtio_pci', 'virtio_blk'], networkDrivers: ['virtio_net'] };
const driversAt = (target: GuestTarget) => (target === 'host' ? hostDrivers : cloudTraits[target]);

const failing = (...checks: (readonly [isBad: boolean, problem: string])[]): string[] =>
  checks.filter(([isBad]) => isBad).map(([, problem]) => problem);

/** Those of `guestProblems` that a preparation cannot correct. */
export function lastingProblems(guest: GuestFacts, target: GuestTarget): string[] {
  const { diskDrivers, networkDrivers } = driversAt(target);
  const absent = [...diskDrivers, ...networkDrivers]
    .filter((name) => !guest.drivers.includes(name)).join(', ');
  return [
    ...failing([absent !== '', `kernel ${guest.kernel} has no ${absent}: install one that has`]),
    ...guest.settings?.manual ?? [],
  ];
}

/** The reasons why the guest would not work at that target; empty if there are none. */
export function guestProblems(
  guest: GuestFacts, target: GuestTarget, firmware: Firmware,
): string[] {
  const unloaded = driversAt(target).diskDrivers
    .filter((name) => guest.drivers.includes(name) && !guest.bootDrivers.includes(name));
  return [
    ...lastingProblems(guest, target),
    ...failing(
      [unloaded.length > 0, `the initramfs lacks ${unloaded.join(', ')}`],
      [firmware === 'uefi' && !guest.hasFallbackLoader,
        'there is no EFI/BOOT/BOOTX64.EFI, and UEFI boot entries do not move'],
      [!guest.hasSerialConsole, 'the kernel command line lacks console=ttyS0']),
    ...guest.settings?.fixable ?? failing(
      [guest.devicePaths.length > 0, `/etc/fstab or the kernel command line names ${
        guest.devicePaths.join(', ')}, not a UUID`],
      [!guest.hasDhcp, 'a new network card would not use DHCP'],
      [!guest.keepsIdentity, 'cloud-init would replace the host name and SSH host keys']),
  ];
}
