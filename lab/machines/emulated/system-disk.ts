/** The disk that emulated machines start from: the fast tier's root, and what a kernel needs. */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { runCommand } from '../../command.ts';
import { buildMsMax } from '../cached-folder.ts';

/** The TCP port at which a machine offers its runner's fault socket, if that has one. */
export const faultPort = 7999;
export const faultSocket = '/run/novacron/faults.sock';

/** Each costs seconds of emulation at every boot, and NovaCron uses none. */
const maskedUnits = [
  'systemd-logind.service', 'systemd-journal-flush.service', 'systemd-random-seed.service',
  'systemd-binfmt.service', 'systemd-pstore.service', 'systemd-tmpfiles-clean.timer',
  'systemd-hwdb-update.service', 'systemd-journal-catalog-update.service', 'ldconfig.service',
  'systemd-remount-fs.service', 'systemd-user-sessions.service', 'dev-hugepages.mount',
  'dev-mqueue.mount', 'sys-fs-fuse-connections.mount', 'sys-kernel-config.mount',
  'sys-kernel-debug.mount', 'sys-kernel-tracing.mount', 'tmp.mount',
  'etcd.service', 'patroni.service', 'postgresql.service',
  ...['configfs', 'drm', 'efi_pstore', 'fuse'].map((module) => `modprobe@${module}.service`),
];
const maskedGenerators = ['fstab', 'getty', 'gpt-auto', 'hibernate-resume', 'rc-local',
  'run', 'ssh', 'system-update', 'sysv', 'tpm2'];

const compileCache = '/var/cache/novacron-lab';
/** Node takes half a minute to start each of these without its compile cache. */
const warmedScripts = ['runners/host/main.js', 'runners/host/local-cli.js', 'cli/main.js',
  'infra/cluster/renewal.js'];

const units = 'etc/systemd/system';
const files: Readonly<Record<string, string>> = {
  [`${units}/lab-shell.service`]: `[Service]
Environment=HOME=/root LANG=C.UTF-8
ExecStart=bash -c 'cd /root; exec bash <>/dev/vport2p1 >&0 2>&0'
`,
  [`${units}/lab-faults.socket`]: `[Socket]\nListenStream=${faultPort}\n`,
  [`${units}/lab-faults.service`]:
    `[Service]\nExecStart=/usr/lib/systemd/systemd-socket-proxyd ${faultSocket}\n`,
  [`${units}/multi-user.target.d/lab.conf`]: '[Unit]\nWants=lab-shell.service lab-faults.socket\n',
  // What udev does, for a boot without it.
  [`${units}/modprobe@kvm_amd.service.d/lab.conf`]: `[Service]
ExecStartPost=sh -c '[ -e /run/udev/control ] || { chgrp kvm /dev/kvm; chmod 660 /dev/kvm; }'
`,
  'etc/systemd/system.conf.d/lab.conf':
    `[Manager]\nShowStatus=no\nDefaultEnvironment=NODE_COMPILE_CACHE=${compileCache}\n`,
  // A power cut takes the end of a journal with it, so the console's log is the record.
  'etc/systemd/journald.conf.d/lab.conf':
    '[Journal]\nStorage=volatile\nForwardToConsole=yes\nReadKMsg=no\n',
  'etc/sysctl.d/lab.conf': `# Nothing reaches the disk unless it is flushed. An interval of 0 would
# wake the flusher at once, and it writes all of a control group that has written little so far.
vm.dirty_writeback_centisecs = 8640000
vm.dirty_expire_centisecs = 8640000
vm.dirty_background_ratio = 50
vm.dirty_ratio = 60
# The kernel allocates only in its highest zone, which cpu-log.ts relies on.
vm.lowmem_reserve_ratio = 1 1 1
`,
};

/** V8 accepts a cache only under the flags that made it, so the units' options are repeated. */
const buildScript = `
  mount -t overlay -o "lowerdir=$0,upperdir=upper,workdir=work" overlay root
  mount -t proc -o ro proc root/proc
  tr -d - </proc/sys/kernel/random/uuid >root/etc/machine-id
  for script in ${warmedScripts.join(' ')}; do
    options=--max-semi-space-size=8
    case $script in *cli*) options= ;; esac
    env -i NODE_OPTIONS=$options NODE_COMPILE_CACHE=${compileCache} /usr/sbin/chroot root \\
      /opt/novacron/node_modules/.bin/node "/opt/novacron/$script" --help >/dev/null 2>&1 || :
  done
  chroot root /usr/lib/systemd/systemd-update-done
  umount root/proc
  mke2fs -q -t ext4 -E lazy_itable_init=0,assume_storage_prezeroed=1 -d root system.ext4 8G`;

/**
 * Builds an ext4 image in `folder` and returns its path. `layers` are topmost first, and `images`
 * are copied to the runner's image directory.
 */
export async function buildSystemDisk(
  folder: string, layers: readonly string[], images: readonly string[],
): Promise<string> {
  const upper = join(folder, 'upper');
  const placeFor = (path: string): string => {
    mkdirSync(dirname(join(upper, path)), { recursive: true });
    return join(upper, path);
  };
  for (const [path, text] of Object.entries(files)) writeFileSync(placeFor(path), text);
  for (const path of [...maskedUnits.map((unit) => `${units}/${unit}`),
    ...maskedGenerators.map((name) => `${units}-generators/systemd-${name}-generator`)]) {
    symlinkSync('/dev/null', placeFor(path));
  }
  for (const image of images) {
    await runCommand(['cp', image, dirname(placeFor('var/lib/novacron/images/any'))]);
  }
  for (const name of ['work', 'root']) mkdirSync(join(folder, name));
  await runCommand(['env', '-C', folder, 'unshare', '--mount', '--pid', '--net', '--kill-child',
    'sh', '-ec', buildScript, layers.join(':')], { timeoutMs: buildMsMax });
  return join(folder, 'system.ext4');
}
