/**
 * Watches one VM from outside while it is hurt: which VMMs' vCPU threads use CPU time (/proc),
 * those among them that their host has forgotten, and from which host's port its frames come (the
 * switch's own forwarding table, told by the kernel). ARP requests to everybody, from the client's
 * place, make each copy that may speak do so.
 */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { VmName } from '../../contracts/identity.ts';
import { vmPaths } from '../../runners/hypervisor/vm-directory.ts';
import { runCommand } from '../command.ts';
import { hostStateDirectory } from '../compose.ts';
import type { Lab } from '../lab.ts';
import { vmBridge } from '../network/plan.ts';
import type { LabHost } from '../network/plan.ts';
import { commandIn, labVariable, processesNaming } from '../processes.ts';
import { startTicksOf } from '../state.ts';
import { isVcpu, vcpuNs, VcpuSightings } from './vcpu-sightings.ts';
import { begunAgain, seenAtOnce } from './verdict.ts';
import type { Sighting } from './verdict.ts';

const pollEveryMs = 50;
/** All of the machine's processes are gone through; a host's own word of its VMM comes sooner. */
const searchEveryMs = 500;
/** Requests a second to everybody: one a process, so as many processes. */
const askerCount = 3;
/** A run ends long before; busybox wants a number. */
const askSecondsMax = 600;

/** VMMs that were started with something below a VM's directory: more than one is a rest. */
export const vmmsBelow = (directory: string): number[] =>
  processesNaming(directory).map(({ pid }) => pid).filter((pid) => {
    try {
      return readdirSync(`/proc/${pid}/task`).some((thread) => isVcpu(pid, thread));
    } catch {
      return false;
    }
  });

/** Port from a line of the switch's forwarding table about `macAddress`; null for another. Pure. */
export function portOfLine(line: string, macAddress: string): string | null {
  const [mac, word, port] = line.trim().split(/\s+/);
  const isGone = line.startsWith('Deleted');
  return !isGone && mac === macAddress && word === 'dev' ? port ?? null : null;
}

export interface WatchedVm {
  /** With the switch and the clients' place from which it is watched. */
  readonly lab: Lab;
  /** Those whose hosts may run it; absent: this one. */
  readonly labs?: readonly Lab[];
  readonly vm: VmName;
  readonly address: string;
  readonly macAddress: string;
  /** Finds the VM's QEMU processes on a host that keeps its state outside the lab's folders. */
  readonly vmmsOf?: (host: LabHost) => readonly number[];
}

/** How many copies of a VM there were at once, at most. */
export interface Copies {
  readonly vcpuRunningMax: number;
  readonly effectiveMax: number;
}

/** One watch; it ends with `end`. */
export class Watch {
  readonly #of: WatchedVm;
  readonly #running = new VcpuSightings(vcpuNs);
  readonly #speaking: Sighting[] = [];
  /** Those seen so far, and their hosts. */
  readonly #vmms = new Map<number, string>();
  #searchedAtMs = -Infinity;
  readonly #children: ChildProcess[] = [];
  readonly #timer: NodeJS.Timeout;

  private constructor(of: WatchedVm) {
    this.#of = of;
    this.#timer = setInterval(() => this.#lookAtVmms(), pollEveryMs);
  }

  /** Begins with where the switch knows the VM to be. */
  static async begin(of: WatchedVm): Promise<Watch> {
    const watch = new Watch(of);
    watch.#follow();
    watch.#ask();
    const known = await runCommand(
      ['bridge', '-n', of.lab.plan.switchNamespace, 'fdb', 'show', 'br', vmBridge]);
    for (const line of known.split('\n')) {
      const port = portOfLine(line, of.macAddress);
      if (port !== null) watch.#speaking.unshift({ who: port, after: 0, by: 0 });
    }
    return watch;
  }

  /**
   * Largest numbers of copies that ran, and that were effective, at once. `backAt`: the VM had left
   * what is behind this port of the switch, and was rightly given back to it since.
   */
  end(backAt: string | null): Copies {
    clearInterval(this.#timer);
    for (const child of this.#children) child.kill('SIGKILL');
    const speaking = backAt === null ? this.#speaking : begunAgain(this.#speaking, backAt);
    const vcpuRunningMax = seenAtOnce(this.#running.sightings);
    return { vcpuRunningMax, effectiveMax: seenAtOnce(speaking) };
  }

  #findVmms(): void {
    const { lab: whereSeen, labs = [whereSeen], vm, vmmsOf } = this.#of;
    const isSearch = performance.now() - this.#searchedAtMs >= searchEveryMs;
    if (isSearch) this.#searchedAtMs = performance.now();
    const hosts = labs.flatMap((lab) => lab.plan.hosts.map((host) => ({ lab, host })));
    for (const { lab, host } of hosts) {
      const { guardFile, directory } = vmPaths(join(hostStateDirectory(lab, host), 'vms'), vm);
      const told = vmmPidIn(guardFile);
      if (told !== null) this.#vmms.set(told, host.name);
      if (!isSearch) continue;
      for (const pid of vmmsOf?.(host) ?? vmmsBelow(directory)) this.#vmms.set(pid, host.name);
    }
  }

  #lookAtVmms(): void {
    this.#findVmms();
    for (const [pid, host] of this.#vmms) {
      if (!this.#running.look(`${host}/${pid}`, pid)) this.#vmms.delete(pid);
    }
  }

  #start(namespace: string, command: readonly string[]): ChildProcess {
    const [program = '', ...args] = commandIn(namespace, command);
    const child = spawn(program, args, {
      stdio: ['ignore', 'pipe', 'ignore'],
      env: { ...process.env, [labVariable]: this.#of.lab.id },
    });
    child.on('error', () => undefined);
    this.#children.push(child);
    return child;
  }

  /** The kernel tells each time that the address is learnt at another port. */
  #follow(): void {
    const { lab, macAddress } = this.#of;
    const child = this.#start(lab.plan.switchNamespace, ['bridge', 'monitor', 'fdb']);
    if (child.stdout === null) return;
    let change = 0;
    createInterface({ input: child.stdout }).on('line', (line) => {
      const port = portOfLine(line, macAddress);
      if (port === null) return;
      change += 1;
      this.#speaking.push({ who: port, after: change, by: change });
    });
  }

  #ask(): void {
    for (let asker = 0; asker < askerCount; asker += 1) {
      this.#start(this.#of.lab.plan.clientNamespace, [
        'busybox', 'arping', '-b', '-I', 'vm0', '-w', String(askSecondsMax), this.#of.address,
      ]).stdout?.resume();
    }
  }
}

/** The living VMM that a guard's file names; null without one. */
export function vmmPidIn(guardFile: string): number | null {
  try {
    const { vmmPid, vmmStartTime } = JSON.parse(readFileSync(guardFile, 'utf8')) as {
      vmmPid: number; vmmStartTime: number | string;
    };
    return startTicksOf(vmmPid) === Number(vmmStartTime) ? vmmPid : null;
  } catch {
    return null;
  }
}
