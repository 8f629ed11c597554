/** A guest with a driver for each device of a spec, and a shell on a TCP port. */
import { globSync } from 'node:fs';
import { cp, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runCommand } from '../../lab/command.ts';
import type { Lab } from '../../lab/lab.ts';
import { commandIn } from '../../lab/processes.ts';
import { cacheDirectory } from '../../lib/installation.ts';
import { retryOnError } from '../../lib/poll.ts';
import { debianKernel } from './debian-kernel.ts';

export const deviceKernel = (): Promise<string> => debianKernel('device-kernel', [
  'virtio_pci', 'virtio_blk', 'virtio_scsi', 'ahci', 'ata_piix', 'nvme', 'sd_mod', 'sr_mod', 'e1000',
  'e1000e', '8139cp', 'vmxnet3', 'virtio_net', 'virtio-rng', 'virtio_balloon', 'i6300esb',
  'xhci-pci', 'usbhid', 'hid-generic',
]);

/**
 * With `octet=OCTET` on the kernel's command line, ethN alone answers for 198.18.1.(OCTET + N).
 * With `digest=vda`, it prints that disk's SHA-256 on the console.
 */
const init = `#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev
for module in /modules/*; do insmod $module; done
echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore
for card in $(ls /sys/class/net | grep eth); do
  ip addr add 198.18.1.$((octet + \${card#eth}))/24 dev $card; ip link set $card up
done
[ -z "$digest" ] || sha256sum /dev/$digest
exec nc -ll -p 7000 -e /bin/sh
`;

/** Writes the kernel and the initrd into `directory`, and returns the spec's `boot`. */
export async function buildDeviceGuest(directory: string) {
  const kernel = await deviceKernel();
  const root = join(directory, 'device-root');
  for (const name of ['bin', 'proc', 'sys', 'dev']) await mkdir(join(root, name), { recursive: true });
  await cp(globSync(`${cacheDirectory}/guest-packages/*/bin/busybox`)[0] ?? '', join(root, 'bin/busybox'));
  await cp(join(kernel, 'modules'), join(root, 'modules'), { recursive: true });
  await writeFile(join(root, 'init'), init, { mode: 0o755 });
  const boot = { kernel: join(directory, 'device-vmlinuz'), initrd: join(directory, 'device-initrd'),
    commandLine: 'console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests no_timer_check' };
  await cp(join(kernel, 'vmlinuz'), boot.kernel);
  await runCommand(['sh', '-c', 'cd "$0" && find . | cpio -o -H newc > "$1"', root, boot.initrd]);
  return boot;
}

/** A boot takes about 20 s of a core, of which a busy machine gives the guest a fifth or less. */
const bootMsMax = 180_000;

/** Runs a script in the guest as soon as it answers, and returns what it prints. */
export const inGuest = (lab: Lab, octet: number, script: string): Promise<string> =>
  retryOnError(async () => {
    // A restored copy has new MAC addresses.
    await runCommand(['ip', '-n', lab.plan.clientNamespace, 'neigh', 'flush', 'all']);
    const said = await runCommand(
      commandIn(lab.plan.clientNamespace, ['busybox', 'nc', '-w', '3', `198.18.1.${octet}`, '7000']),
      { input: `exec 2>&1\n${script}\necho; echo done; exit\n`, timeoutMs: 30_000 });
    if (!said.endsWith('done\n')) throw new Error(`the guest broke off: ${said}`);
    return said.slice(0, -5).trim();
  }, { timeoutMs: bootMsMax, intervalMs: 500 });

/** A script that sends one TPM 2.0 command under the empty owner password, and prints the reply. */
function tpmCommand(code: string, handles: string, parameters: string): string {
  const body = `${code}${handles}00000009400000090000000000${parameters}`;
  const command = `8002${(body.length / 2 + 6).toString(16).padStart(8, '0')}${body}`;
  return `echo ${command} | xxd -r -p >/command
    (exec 3<>/dev/tpmrm0; dd if=/command bs=4096 >&3; dd bs=4096 count=1 <&3) 2>/dev/null | xxd -p -c 99`;
}

const [owner, index] = ['40000001', '01500016'];
/** Scripts for eight bytes in the TPM's non-volatile memory. */
export const tpmSecret = {
  define: tpmCommand('0000012a', owner, `0000000e${index}000b0002000200000008`),
  write: (hex: string) => tpmCommand('00000137', owner + index, `0008${hex}0000`),
  read: tpmCommand('0000014e', owner + index, '00080000'),
};
