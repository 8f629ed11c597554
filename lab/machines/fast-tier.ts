/** The fast tier: a lab whose hosts are Debian machines under real systemd. */
import { mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { pollUntil } from '../../lib/poll.ts';
import { OutsideClient } from '../client/outside-client.ts';
import { buildBootDisk } from '../cloud/guest/disk.ts';
import { runCommand } from '../command.ts';
import { vmmsBelow } from '../faults/watch.ts';
import { keptLogsFolder, Lab } from '../lab.ts';
import { startDhcpServer } from './dhcp.ts';
import { installedLayers } from './installation.ts';
import { Machine } from './machine.ts';
import { rootTree } from './root-tree.ts';

/** The Debian guest takes minutes without KVM. */
const guestBootMsMax = 600_000;

export interface FastTierOptions {
  readonly machineCount: number;
  /** With `bare`, the caller installs a package. Default: `installed`. */
  readonly system?: 'installed' | 'bare';
  /** A tree from `rootTree` with further packages. */
  readonly root?: string;
  /** Paths at which all machines see the same directory, as with NFS. */
  readonly shared?: readonly string[];
}

export class FastTier {
  readonly lab: Lab;
  /** h1, h2, … */
  readonly machines: readonly Machine[];
  /** A directory of this machine that all machines see as /media. */
  readonly media: string;
  /** The read-only directories of each machine's root, topmost first. */
  readonly layers: readonly string[];

  private constructor(lab: Lab, layers: readonly string[], shared: readonly string[]) {
    this.lab = lab;
    this.layers = layers;
    this.media = join(lab.directories.data, 'shared/media');
    const mounts = Object.fromEntries(
      ['/media', ...shared].map((path) => [path, join(lab.directories.data, 'shared', path)]));
    for (const source of Object.values(mounts)) mkdirSync(source, { recursive: true });
    this.machines = lab.plan.hosts.map((host) => new Machine(lab, host, { layers, mounts }));
  }

  /** Boots the machines. Nothing is set up on them. */
  static async raise(options: FastTierOptions): Promise<FastTier> {
    const { machineCount: hostCount, system = 'installed', shared = [] } = options;
    const root = options.root ?? await rootTree();
    const lab = await Lab.raise({ hostCount });
    try {
      const layers = system === 'bare' ? []
        : await installedLayers(root, join(lab.directories.data, 'current'));
      const tier = new FastTier(lab, [...layers, root], shared);
      await startDhcpServer(lab);
      await Promise.all(tier.machines.map((machine) => machine.boot()));
      return tier;
    } catch (error) {
      await lab.lower();
      throw error;
    }
  }

  /** For a program: removes the machines after `use`, and also when it is interrupted. */
  static async during<Result>(
    options: FastTierOptions, use: (tier: FastTier) => Promise<Result>,
  ): Promise<Result> {
    const tier = await FastTier.raise(options);
    const leave = (): void => void tier.lower().finally(() => process.exit(130));
    process.once('SIGINT', leave).once('SIGTERM', leave);
    return use(tier).finally(() => tier.lower());
  }

  /** The first, second, … machine. */
  machine(number: number): Machine {
    const machine = this.machines[number - 1];
    if (machine === undefined) throw new RangeError(`this lab has no machine ${number}`);
    return machine;
  }

  /** Runs `init` on the first machine and `join` on all others, with their default options. */
  async formCluster(): Promise<void> {
    await this.machine(1).run('novacron init');
    await Promise.all(this.machines.slice(1).map((machine) => this.join(machine)));
  }

  /** Returns what `join` printed. */
  async join(machine: Machine, options = ''): Promise<string> {
    const { token } = await this.machine(1).novacron<{ token: string }>('join-token');
    return machine.run(`novacron join - ${options}`, token);
  }

  /** Puts the small guest's bootable disk in /media, and returns its path on the machines. */
  async placeSmallGuest(): Promise<string> {
    const raw = join(this.lab.directories.data, 'small.raw');
    await buildBootDisk(raw);
    await runCommand(['qemu-img', 'convert', '-O', 'qcow2', raw, join(this.media, 'small.qcow2')]);
    return '/media/small.qcow2';
  }

  /** Waits until the guest that was the `number`th to ask for an address has one. */
  async guestAddress(number = 1): Promise<string> {
    const address = await pollUntil(() => {
      const log = readFileSync(this.lab.logPath('dhcp'), 'utf8');
      const leased = new Set([...log.matchAll(/sending ACK to (\S+)/g)].map(([, one]) => one));
      return [...leased][number - 1] ?? null;
    }, { timeoutMs: guestBootMsMax, intervalMs: 200 });
    if (address !== null) return address;
    throw new CodedError('host/unreachable', `guest ${number} did not ask for an address`);
  }

  /** Waits until that guest answers, and returns a client outside the machines. */
  async outsideClient(number = 1): Promise<OutsideClient> {
    return OutsideClient.whenGuestAnswers({
      labId: this.lab.id, namespace: this.lab.plan.clientNamespace,
      address: await this.guestAddress(number), writeEveryMs: 20, echoEveryMs: 20,
    }, guestBootMsMax);
  }

  /** The QEMU processes of a VM on one machine, with their pids on this machine. */
  vmmsOf({ namespace }: Pick<Machine, 'namespace'>, vm: string): number[] {
    const { ino } = statSync(`/run/netns/${namespace}`);
    return vmmsBelow(`/var/lib/novacron/vms/${vm}`)
      .filter((pid) => statSync(`/proc/${pid}/ns/net`, { throwIfNoEntry: false })?.ino === ino);
  }

  /** Removes the machines and all their data. */
  async lower(): Promise<void> {
    if (keptLogsFolder !== null) {
      await Promise.allSettled(this.machines.filter(({ isOn }) => isOn).map(async (machine) =>
        writeFileSync(this.lab.logPath(`journal-${machine.name}`),
          await machine.run('journalctl --no-pager --output=short-precise'))));
    }
    await Promise.all(this.machines.map((machine) => machine.cutPower()));
    await this.lab.lower();
  }
}
