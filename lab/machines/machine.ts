/** A machine of the fast tier: real systemd in namespaces, on this machine's kernel. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { CodedError } from '../../contracts/failures.ts';
import { installationRoot } from '../../lib/installation.ts';
import { pollUntil } from '../../lib/poll.ts';
import { runCommand } from '../command.ts';
import type { Lab } from '../lab.ts';
import { vmBridge } from '../network/plan.ts';
import type { LabHost } from '../network/plan.ts';
import { sendSignal } from '../processes.ts';
import type { ProcessSpec } from '../processes.ts';
import { markOf } from '../state.ts';

/** Covers `init` and a shutdown that waits for guests, on a busy machine. */
const commandMsMax = 600_000;
const ownLinks = ['lo', 'mgmt0', 'mig0', 'up0', vmBridge];
/** Root's shell, without the rights that would reach the shared kernel or its clock. */
const rootShell = [
  'setpriv', '--bounding-set=-sys_time,-sys_module,-sys_rawio,-syslog', 'env', '-i', '-C', '/root',
  'HOME=/root', 'LANG=C.UTF-8', 'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin',
  'bash', '-e', '-o', 'pipefail', '-c',
];

export interface ScriptResult {
  /** Null if the script was killed. */
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface MachineDisk {
  /** Read-only directories of the root, topmost first. */
  readonly layers: readonly string[];
  /** Directories of this machine by the paths at which they are mounted. */
  readonly mounts: Readonly<Record<string, string>>;
}

function cgroupRoot(): string {
  const [, path] = /^\S+ (\S+) cgroup2 /m.exec(readFileSync('/proc/self/mounts', 'utf8')) ?? [];
  if (path !== undefined) return path;
  throw new CodedError('input/invalid',
    'systemd needs cgroup2: run `mount -t cgroup2 cgroup2 /sys/fs/cgroup`');
}

export class Machine {
  readonly name: string;
  /** On the management network. */
  readonly address: string;
  /** Its network namespace, which exists while the machine is off too. */
  readonly namespace: string;
  readonly #lab: Lab;
  readonly #folder: string;
  readonly #process: ProcessSpec;

  constructor(lab: Lab, host: LabHost, { layers, mounts }: MachineDisk) {
    this.name = host.name;
    this.address = host.managementAddress;
    this.namespace = host.namespace;
    this.#lab = lab;
    this.#folder = join(lab.directories.data, host.name);
    this.#process = {
      name: `machine-${host.name}`, namespace: host.namespace, ready: 'none',
      command: ['sh', join(installationRoot, 'lab/machines/boot.sh'), host.name, this.#folder,
        join(cgroupRoot(), `novacron-lab-${host.namespace}`), layers.join(':'),
        ...Object.entries(mounts).flatMap(([target, source]) => [source, target])],
    };
  }

  get isOn(): boolean {
    return this.#lab.isRunning(this.#process.name);
  }

  /** That of its systemd, as this machine sees it. */
  get pid(): number {
    if (!this.isOn) throw new CodedError('host/unreachable', `${this.name} is off`);
    return Number(readFileSync(join(this.#folder, 'pid'), 'utf8'));
  }

  /** Where this machine sees one of its files, while it is on. */
  path(inside: string): string {
    return join(`/proc/${this.pid}/root`, inside);
  }

  /** Starts it, and returns when systemd has started all that is enabled. */
  async boot(): Promise<void> {
    if (this.isOn) throw new CodedError('input/invalid', `${this.name} is on`);
    mkdirSync(this.#folder, { recursive: true });
    rmSync(join(this.#folder, 'pid'), { force: true });
    await this.#resetNetwork();
    const started = await this.#lab.start(this.#process);
    const isUp = await pollUntil(() => !this.isOn || (existsSync(join(this.#folder, 'pid'))
      && existsSync(this.path('/run/systemd/private'))), { timeoutMs: commandMsMax });
    if (isUp === null || !this.isOn) {
      throw new CodedError('internal', `${this.name} did not boot: ${started.log(1_500)}`);
    }
    await this.attempt('systemctl is-system-running --wait');
  }

  /** Runs a bash script as root in /root, whatever its exit code. */
  async attempt(script: string, input = ''): Promise<ScriptResult> {
    const child = spawn('nsenter', ['--all', '--target', String(this.pid), ...rootShell, script],
      { timeout: commandMsMax, killSignal: 'SIGKILL' });
    child.stdin.on('error', () => undefined).end(input);
    const [stdout, stderr] =
      await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
    const timeout = child.killed ? `\nThe lab killed it after ${commandMsMax / 1000} s.` : '';
    return { code: child.exitCode, stdout, stderr: stderr + timeout };
  }

  /** Returns the script's standard output. Throws with all of its output if it fails. */
  async run(script: string, input = ''): Promise<string> {
    const { code, stdout, stderr } = await this.attempt(script, input);
    if (code === 0) return stdout;
    throw new CodedError('internal',
      `${this.name}: \`${script}\` ended with ${code}:\n${stdout}${stderr}`);
  }

  /** Runs `novacron WORDS --json` and returns the result, also that of a failure. */
  async novacron<Result = Record<string, unknown>>(words: string): Promise<Result> {
    const { code, stdout, stderr } = await this.attempt(`novacron ${words} --json`);
    if (stdout.trim() !== '') return JSON.parse(stdout.trim().split('\n').at(-1) ?? '') as Result;
    throw new CodedError('internal', `${this.name}: novacron ended with ${code}: ${stderr}`);
  }

  /** Units that are failed, or that wait for a restart after a failure. */
  async failedUnits(): Promise<string[]> {
    const rows = await this.run('systemctl list-units --state=failed,auto-restart --output=json');
    return (JSON.parse(rows) as { unit: string }[]).map(({ unit }) => unit);
  }

  /** Services that systemd has restarted. They never give up, so a crash loop shows only here. */
  async restartedUnits(): Promise<string[]> {
    const units = await this.run("systemctl show --property=Id,NRestarts 'novacron-*.service'");
    return units.split('\n\n').filter((unit) => /^NRestarts=[1-9]/m.test(unit))
      .flatMap((unit) => /^Id=(.*)$/m.exec(unit)?.[1] ?? []);
  }

  /** Shuts it down as an operator does. */
  async shutDown(): Promise<void> {
    await this.attempt('systemctl poweroff');
    await this.#untilOff();
  }

  async reboot(): Promise<void> {
    await this.shutDown();
    await this.boot();
  }

  /** Kills all its processes at once. The page cache survives: only the full tier loses that. */
  async cutPower(): Promise<void> {
    if (this.isOn) sendSignal(markOf(this.name, this.pid), 'SIGKILL');
    await this.#untilOff();
  }

  /** Drops all its IP traffic with other machines, until `reconnect` or the next boot. */
  async disconnect(): Promise<void> {
    // With its own nft, because Debian 12's crashes on the sets that a newer one has made.
    await this.run('nft -f -', `table inet cut {
      chain in { type filter hook input priority 0; iifname != lo drop; }
      chain out { type filter hook output priority 0; oifname != lo drop; }
    }`);
  }

  async reconnect(): Promise<void> {
    await this.run('nft delete table inet cut');
  }

  /** A power cut as other machines see it: the shared kernel would close its connections. */
  async vanish(): Promise<void> {
    await this.disconnect();
    await this.cutPower();
  }

  async #untilOff(): Promise<void> {
    if (await pollUntil(() => !this.isOn, { timeoutMs: commandMsMax }) !== null) return;
    throw new CodedError('internal', `${this.name} is still on after ${commandMsMax} ms`);
  }

  /** A new kernel would have none of the firewall rules and links of the last boot. */
  async #resetNetwork(): Promise<void> {
    await runCommand(['ip', 'netns', 'exec', this.namespace, 'nft', 'flush', 'ruleset']);
    const links = JSON.parse(await runCommand(['ip', '-n', this.namespace, '-json', 'link'])) as
      { ifname: string }[];
    for (const { ifname } of links.filter((link) => !ownLinks.includes(link.ifname))) {
      // Deleting one end of a veth pair deletes the other.
      await runCommand(['ip', '-n', this.namespace, 'link', 'delete', ifname]).catch(() => '');
    }
  }
}
