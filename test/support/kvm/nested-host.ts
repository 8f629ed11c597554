/**
 * A host with real KVM on a machine without: a TCG guest that emulates AMD's SVM and runs Debian
 * 13's kernel. It boots this machine's systemd from a read-only share of /usr, and runs one script
 * as the runner's service.
 */
import { existsSync, globSync, realpathSync } from 'node:fs';
import { cp, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { onTestFinished } from 'vitest';
import { runCommand } from '../../../lab/command.ts';
import { readQemuProgram } from '../../../lab/guest-image.ts';
import { cacheDirectory, installationRoot } from '../../../lib/installation.ts';
import { debianKernel } from '../debian-kernel.ts';
import { missingPrograms, missingRoot } from '../lab-needs.ts';
import { missingQemuTen } from '../qemu-ten.ts';

const modules = ['virtio_pci', '9p', '9pnet_virtio', 'kvm-amd', 'vhost_net', 'bridge', 'veth'];

const init = (shares: readonly string[]): string => `#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mkdir /host; /busybox mount -t tmpfs -o mode=755 none /host; /busybox cp -a /root/* /host
${shares.map((path, index) => `/busybox mkdir -p /host${path}
/busybox mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 share${index} /host${path}`).join('\n')}
exec /busybox switch_root /host /usr/lib/systemd/systemd --unit=novacron-runner.service
`;

const files = (script: string): Readonly<Record<string, string>> => ({
  'etc/passwd': 'root:x:0:0::/:/bin/sh\nmessagebus:x:100:100::/:/bin/false\n',
  'etc/group': 'root:x:0:\nmessagebus:x:100:\n',
  'etc/machine-id': `${'1'.repeat(32)}\n`,
  'etc/systemd/system/dbus.service.d/test.conf': '[Unit]\nDefaultDependencies=no\n',
  'etc/systemd/system/dbus.socket.d/test.conf': '[Unit]\nDefaultDependencies=no\n',
  'etc/systemd/system/novacron-runner.service.d/test.conf': `[Unit]
DefaultDependencies=no
Requires=dbus.service
After=dbus.service
SuccessAction=poweroff-immediate
FailureAction=poweroff-immediate
[Service]
ExecStartPre=+/bin/sh -c 'chown :100 /dev/kvm /dev/vhost-net; chmod 660 /dev/kvm /dev/vhost-net'
ExecStartPre=+/bin/mount -o remount,huge=within_size /dev/shm
ExecStart=
ExecStart=${realpathSync(process.execPath)} ${script}
Restart=no
ProtectHome=no
DeviceAllow=/dev/console rw
StandardOutput=file:/dev/console
`,
});

async function buildInitrd(
  directory: string, kernel: string, script: string, shares: readonly string[],
): Promise<string> {
  const [tree, initrd] = [join(directory, 'tree'), join(directory, 'initrd')];
  const root = join(tree, 'root');
  for (const [path, text] of Object.entries(files(script))) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), text);
  }
  for (const name of ['dev', 'proc', 'sys', 'run', 'tmp', 'var']) await mkdir(join(root, name));
  for (const name of ['bin', 'sbin', 'lib', 'lib64']) await symlink(`usr/${name}`, join(root, name));
  const unit = 'novacron-runner.service';
  await cp(join(installationRoot, 'infra/host', unit), join(root, 'etc/systemd/system', unit));
  await cp(globSync(`${cacheDirectory}/guest-packages/*/bin/busybox`)[0] ?? '', `${tree}/busybox`);
  await cp(join(kernel, 'modules'), join(tree, 'modules'), { recursive: true });
  await writeFile(join(tree, 'init'), init(shares), { mode: 0o755 });
  await runCommand(['sh', '-c', 'cd "$0" && find . | cpio -o -H newc > "$1"', tree, initrd]);
  return initrd;
}

export const missingForNestedHost = (): string[] => [
  ...missingRoot(), ...missingQemuTen(), ...missingPrograms('mmdebstrap', 'xz', 'dbus-daemon'),
  ...existsSync('/usr/lib/systemd/systemd') ? [] : ['systemd'],
];

/** Runs the script there, and returns the host's console, which is also printed when the test ends. */
export async function runOnNestedHost(script: string, timeoutMs: number): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'novacron-kvm-'));
  const hostConsole = (): Promise<string> => readFile(join(directory, 'console.log'), 'utf8');
  onTestFinished(async () => {
    console.info(await hostConsole().catch(String));
    await rm(directory, { recursive: true });
  });
  const kernel = await debianKernel('kvm-kernel', modules, 'trixie');
  const linked = ['node_modules', '.cache', 'native/target'].map((name) => join(installationRoot, name));
  const shares = [...new Set(['/usr', installationRoot, ...linked].map((path) => realpathSync(path)))]
    .filter((path, _, all) => !all.some((other) => path.startsWith(`${other}/`)));
  const { command, environment } = readQemuProgram();
  await runCommand([
    ...command, '-accel', 'tcg', '-cpu', 'EPYC,svm=on,npt=on,nrip-save=off', '-m', '2G',
    '-nodefaults', '-display', 'none', '-no-reboot', '-serial', `file:${directory}/console.log`,
    '-kernel', join(kernel, 'vmlinuz'), '-initrd', await buildInitrd(directory, kernel, script, shares),
    '-append', 'console=ttyS0 quiet panic=-1 mitigations=off no_timer_check',
    ...shares.flatMap((path, index) => ['-virtfs',
      `local,path=${path},mount_tag=share${index},security_model=none,readonly=on,multidevs=remap`]),
  ], { timeoutMs, environment });
  return hostConsole();
}
