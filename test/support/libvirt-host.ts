/**
 * A libvirt daemon with a name, a /run, a /var and processes of its own: a host as far as libvirt
 * can tell. Nothing of this machine's libvirt, if it has one, is touched.
 */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runCommand } from '../../lab/command.ts';
import { commandIn } from '../../lab/processes.ts';
import { until } from './move-stage.ts';
import { hideOwnModules } from './qemu-ten.ts';

/** Debian's `libvirt-qemu`, whom its QEMUs run as. */
export const qemuUid = 64_055;
const commandMsMax = 240_000;

const start = (usesOwnQemu: boolean): string => `set -e
hostname "$0"
for name in run etc/libvirt etc/passwd etc/group; do mount --bind $name /$name; done
for name in var/lib var/log var/cache sys/fs/cgroup; do mount -t tmpfs -o mode=755 none /$name; done
# A lab's directory is below /var/lib.
[ -e "$PWD" ] || { mkdir -p "\${PWD%/*}"; mount --no-canonicalize --rbind .. "\${PWD%/*}"; }
${usesOwnQemu ? '' : hideOwnModules}
# For post-copy; the machine's own device stays root's.
cp -a /dev/userfaultfd /var/lib && chown ${qemuUid} /var/lib/userfaultfd &&
  mount --bind /var/lib/userfaultfd /dev/userfaultfd
libvirtd 2> libvirtd.log &
wait`;

const files = (): Readonly<Record<string, string>> => ({
  'passwd': `root:x:0:0::/:/bin/sh\nlibvirt-qemu:x:${qemuUid}:${qemuUid}::/:/bin/false\n`,
  'group': `root:x:0:\nlibvirt-qemu:x:${qemuUid}:\nkvm:x:${qemuUid + 1}:\n`,
  'libvirt/libvirtd.conf': `host_uuid = "${randomUUID()}"\nauth_unix_rw = "none"\n`,
  'libvirt/qemu.conf': 'security_driver = "none"\ncgroup_controllers = []\nnamespaces = []\n'
    + 'stdio_handler = "file"\nremember_owner = 0\nswtpm_user = "root"\nswtpm_group = "root"\n',
});

export interface LibvirtHost {
  readonly uri: string;
  /** Where a path below its /run is for everybody else. */
  outside(path: string): string;
  virsh(...words: readonly string[]): Promise<string>;
  /** The words before a command that sees its files and processes, and keeps its network. */
  readonly enter: readonly string[];
  /** Kills the daemon and its guests. */
  end(): Promise<unknown>;
}

/** Its files are in `dir`/`name`. In the `namespace` of a lab's host, it runs that host's QEMU. */
export async function startLibvirtHost(
  { dir, name, namespace }: { readonly dir: string; readonly name: string; readonly namespace?: string },
): Promise<LibvirtHost> {
  const outside = (path: string): string => join(dir, name, path);
  for (const path of ['run', 'etc/libvirt']) await mkdir(outside(path), { recursive: true });
  for (const [path, text] of Object.entries(files())) await writeFile(outside(`etc/${path}`), text);
  const [program = '', ...args] = commandIn(namespace ?? null, ['unshare', ...namespace ? [] : ['--net'],
    '--uts', '--pid', '--kill-child', '--mount-proc', 'sh', '-c', start(namespace !== undefined), name]);
  const daemon = spawn(program, args, { cwd: outside('.'), stdio: ['ignore', 'ignore', 'inherit'] });
  const ended = once(daemon, 'close');
  const socket = outside('run/libvirt/libvirt-sock');
  const uri = `qemu+unix:///system?socket=${socket}`;
  await until(`libvirtd of ${name} listens`, () => existsSync(socket) || null, 60_000);
  return {
    uri, outside,
    enter: ['nsenter', `--mount=/proc/${daemon.pid}/ns/mnt`, `--pid=/proc/${daemon.pid}/ns/pid_for_children`, '--'],
    virsh: async (...words) =>
      (await runCommand(['virsh', '-c', uri, ...words], { timeoutMs: commandMsMax })).trim(),
    end: () => {
      daemon.kill('SIGKILL');
      return ended;
    },
  };
}
