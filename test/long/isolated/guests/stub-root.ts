/** A guest's files in a folder, where guest.sh runs with this machine's text tools. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { onTestFinished } from 'vitest';
import { cloudTraits } from '../../../../contracts/cloud/traits.ts';
import { scriptPath } from '../../../../lib/installation.ts';

export type Files = Readonly<Record<string, string>>;

export const enabled = (service: string): Files =>
  ({ [`/etc/systemd/system/multi-user.target.wants/${service}.service`]: '' });
export const program = (name: string, text = `echo ${name} "$@" >>/calls`): Files =>
  ({ [`/stubs/${name}`]: `#!/bin/sh\n${text}\n` });
export const bootsWith = (words: string): Files =>
  ({ '/boot/grub/grub.cfg': `menuentry a {\n\tlinux\t/boot/vmlinuz-6.1 console=ttyS0 ${words}\n}\n` });

const drivers = Object.values(cloudTraits).flatMap((one) => [...one.diskDrivers, ...one.networkDrivers]);
const base: Files = {
  ...bootsWith('root=UUID=r'), '/boot/vmlinuz-6.1': '', '/boot/initrd.img-6.1': '', '/dev/null': '',
  '/etc/fstab': 'UUID=r / ext4 defaults 0 1\n', '/usr/lib/modules/6.1/modules.dep': '',
  '/usr/lib/modules/6.1/modules.builtin':
    [...new Set(drivers), 'virtio_blk'].map((name) => `kernel/${name}.ko\n`).join(''),
  ...program('sync', ''), ...program('lsinitramfs', ''), ...program('grub-mkrelpath', 'echo /boot'),
  ...program('mkinitramfs', 'echo rebuilt >"$2"'),
  ...program('systemctl', '[ -e "/etc/systemd/system/multi-user.target.wants/$3.service" ]'),
  // vdy has a clone, and vdz has no UUID.
  ...program('blkid', `for last; do :; done
    case $last in UUID=id-vdy) echo ext4; echo ext4 ;; UUID=*) echo ext4 ;; */vdz) exit 2 ;;
    *) echo "id-\${last##*/}" ;; esac`),
};
const shared = ['/usr/bin', '/usr/lib/x86_64-linux-gnu', '/usr/lib64', '/etc/alternatives'];
const folders = ['/etc/udev/rules.d', '/etc/systemd/network', '/etc/cloud/cloud.cfg.d',
  '/etc/NetworkManager/system-connections'];
/** The mounts end with their namespace. */
const enter = `for path in ${shared.join(' ')} /dev/null; do mount --bind -r $path "$0$path"; done
  exec chroot "$0" sh /scripts/guest.sh "$@"`;

export function stubRoot(files: Files, environment: Files = {}) {
  const root = mkdtempSync(join(tmpdir(), 'nc-root-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const path of [...shared, ...folders]) mkdirSync(join(root, path), { recursive: true });
  for (const name of ['bin', 'lib', 'lib64']) symlinkSync(`usr/${name}`, join(root, name));
  for (const [path, text] of Object.entries({ ...base, ...files })) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text, { mode: 0o755 });
  }
  cpSync(scriptPath('runners/host/cloud'), join(root, 'scripts'), { recursive: true });
  return {
    root, read: (path: string) => readFileSync(join(root, path), 'utf8'),
    run: (mode: string): string => {
      const { status, stdout, stderr } = spawnSync('unshare', ['--mount', 'sh', '-ec', enter, root, mode],
        { encoding: 'utf8', env: { PATH: '/stubs:/usr/bin:/usr/sbin', ...environment } });
      if (status !== 0 || stderr !== '') throw new Error(`exit code ${status}: ${stderr}`);
      return stdout;
    },
  };
}
