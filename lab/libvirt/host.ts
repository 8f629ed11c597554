/**
 * A libvirt daemon with a name, a /run, a /var and processes of its own: a host as far as libvirt
 * can tell. Nothing of this machine's libvirt, if it has one, is touched.
 */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { pollUntil, retryOnError } from '../../lib/poll.ts';
import { runCommand } from '../command.ts';
import { commandIn } from '../processes.ts';
import { hideOwnModules } from './qemu-script.ts';

/** Debian's `libvirt-qemu`, whom its QEMUs run as. */
export const qemuUid = 64_055;
const startMsMax = 60_000;
const commandMsMax = 240_000;

const start = (usesOwnQemu: boolean): string => `set -e
hostname "$0"
for name in run etc/libvirt etc/passwd etc/group etc/hosts; do mount --bind $name /$name; done
for name in var/lib var/log var/cache sys/fs/cgroup; do mount -t tmpfs -o mode=755 none /$name; done
mkdir /var/lib/libvirt && mount --no-canonicalize --bind var/lib/libvirt /var/lib/libvirt
# A lab's directory is below /var/lib.
[ -e "$PWD" ] || { mkdir -p "\${PWD%/*}"; mount --no-canonicalize --rbind .. "\${PWD%/*}"; }
${usesOwnQemu ? '' : hideOwnModules}
# For post-copy; the machine's own device stays root's.
cp -a /dev/userfaultfd /var/lib && chown ${qemuUid} /var/lib/userfaultfd &&
  mount --bind /var/lib/userfaultfd /dev/userfaultfd
# With a KVM that only root may open, libvirt discards each probe of QEMU and makes another.
[ ! -e /dev/kvm ] || { install -m 0 /dev/null /var/lib/kvm; mount --bind /var/lib/kvm /dev/kvm; }
[ -z "$1" ] || mount --bind -o ro "$1/usr" /usr
held() { while [ -e run/hold ]; do sleep 0.1; done; }
{ set +e; libvirtd; while held; rm run/restart; do libvirtd; done; } 2> libvirtd.log &
wait`;

const files = (name: string, qemuSettings: readonly string[]): Record<string, string> => ({
  // libvirt looks its own name up at each step of a migration.
  'hosts': `127.0.0.1 localhost\n127.0.1.1 ${name}\n`,
  'passwd': `root:x:0:0::/:/bin/sh\nlibvirt-qemu:x:${qemuUid}:${qemuUid}::/:/bin/false\n`,
  'group': `root:x:0:\nlibvirt-qemu:x:${qemuUid}:\nkvm:x:${qemuUid + 1}:\n`,
  'libvirt/libvirtd.conf': `host_uuid = "${randomUUID()}"\nauth_unix_rw = "none"\n`,
  'libvirt/qemu.conf': 'security_driver = "none"\ncgroup_controllers = []\nnamespaces = []\n'
    + 'stdio_handler = "file"\nremember_owner = 0\nswtpm_user = "root"\nswtpm_group = "root"\n'
    + qemuSettings.map((line) => `${line}\n`).join(''),
});

export interface LibvirtHost {
  readonly uri: string;
  /** Where a path below its /run, /etc/libvirt or /var/lib/libvirt is for everybody else. */
  outside(path: string): string;
  virsh(...words: readonly string[]): Promise<string>;
  /** The words before a command that sees its files and processes, and keeps its network. */
  readonly enter: readonly string[];
  /** `pid` is as the daemon sees it. */
  kill(pid: string, signal: string): Promise<void>;
  /** Ends the daemon with that signal and starts it again after `meanwhile`. Its guests go on. */
  restart(signal: 'TERM' | 'KILL', meanwhile?: () => Promise<void>): Promise<void>;
  /** Kills the daemon and its guests. */
  end(): Promise<unknown>;
}

export interface LibvirtHostOptions {
  /** Its files are in `dir`/`name`. */
  readonly dir: string;
  readonly name: string;
  /** That of a lab's host; without one it has no network. */
  readonly namespace?: string;
  /** Its guests run on this machine's QEMU, not on the lab's. */
  readonly usesOwnQemu?: boolean;
  /** A root tree whose libvirt and QEMU take the place of this machine's. */
  readonly tree?: string | undefined;
  /** More lines of qemu.conf. */
  readonly qemuSettings?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
}

export async function startLibvirtHost(options: LibvirtHostOptions): Promise<LibvirtHost> {
  const { dir, name, namespace = null, usesOwnQemu = false, qemuSettings = [] } = options;
  const outside = (path: string): string => join(dir, name, path);
  for (const path of ['run', 'etc/libvirt', 'var/lib/libvirt']) {
    await mkdir(outside(path), { recursive: true });
  }
  for (const [path, text] of Object.entries(files(name, qemuSettings))) {
    await writeFile(outside(`etc/${path}`), text);
  }
  const [program = '', ...args] = commandIn(namespace, [
    'unshare', ...namespace === null ? ['--net'] : [], '--uts', '--pid', '--kill-child',
    '--mount-proc', 'sh', '-c', start(usesOwnQemu), name, options.tree ?? '']);
  const daemon = spawn(program, args, {
    cwd: outside('.'), stdio: ['ignore', 'ignore', 'inherit'],
    env: { ...process.env, ...options.environment },
  });
  const ended = once(daemon, 'close');
  const end = (): Promise<unknown> => {
    daemon.kill('SIGKILL');
    return ended;
  };
  const socket = outside('run/libvirt/libvirt-sock');
  await pollUntil(() => existsSync(socket) || daemon.exitCode !== null, { timeoutMs: startMsMax });
  if (!existsSync(socket)) {
    await end();
    const log = await readFile(outside('libvirtd.log'), 'utf8').catch(() => 'it has no log');
    throw new CodedError('internal', `libvirtd of ${name} did not start: ${log.slice(-600)}`);
  }
  const uri = `qemu+unix:///system?socket=${socket}`;
  const namespaces = `/proc/${daemon.pid}/ns`;
  const enter =
    ['nsenter', `--mount=${namespaces}/mnt`, `--pid=${namespaces}/pid_for_children`, '--'];
  const virsh = async (...words: readonly string[]): Promise<string> =>
    (await runCommand(['virsh', '-c', uri, ...words], { timeoutMs: commandMsMax })).trim();
  const kill: LibvirtHost['kill'] = async (pid, signal) => {
    await runCommand([...enter, 'sh', '-c', 'kill -s "$0" "$1"', signal, pid]);
  };
  const restart: LibvirtHost['restart'] = async (signal, meanwhile = async () => undefined) => {
    for (const flag of ['run/hold', 'run/restart']) await writeFile(outside(flag), '');
    const pid = await readFile(outside('run/libvirtd.pid'), 'utf8');
    await kill(pid.trim(), signal);
    await meanwhile().finally(() => rm(outside('run/hold')));
    await pollUntil(() => !existsSync(outside('run/restart')), { timeoutMs: startMsMax });
    await retryOnError(() => virsh('list'), { timeoutMs: startMsMax });
  };
  return { uri, outside, end, enter, virsh, kill, restart };
}
