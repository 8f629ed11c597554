/**
 * A core host and an edge host behind NAT, set up and operated only through the `novacron` command.
 *
 *   h1 (core) ── management network ── h3 (router, masquerading) ── h2 (edge)
 */
import { execFile } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { findVmms } from '../../../runners/hypervisor/vmm-processes.ts';
import { OutsideClient } from '../../client/outside-client.ts';
import { runCommand } from '../../command.ts';
import { imageDirectory } from '../../compose.ts';
import { loseVolatileState } from '../../faults/inject/power.ts';
import { placeGuestImage } from '../../guest-image.ts';
import { Lab } from '../../lab.ts';
import { namespaceBytes } from '../../network/network.ts';
import { vmBridge } from '../../network/plan.ts';
import { commandIn, labVariable } from '../../processes.ts';

export const [core, edge] = [1, 2] as const;
type Side = typeof core | typeof edge;
const router = 3;
const bootMsMax = 120_000;

const natRules = `table ip router {
  chain nat { type nat hook postrouting priority srcnat; oifname "mgmt0" masquerade; }
  chain inbound { type filter hook forward priority 0; iifname "mgmt0" ct state new drop; }
}`;

export interface CommandOutput {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

const addressOf = (guest: number): string => `198.18.1.${guest}`;

export class EdgeSite {
  readonly lab: Lab;

  private constructor(lab: Lab) {
    this.lab = lab;
  }

  /** Creates only the network; `lab.lower()` also ends what the commands have started. */
  static async raise(): Promise<EdgeSite> {
    const site = new EdgeSite(await Lab.raise({ hostCount: 3 }));
    const [inside, outside] = [site.lab.host(edge).namespace, site.lab.host(router).namespace];
    await runCommand(['ip', '-n', inside, '-batch', '-'], { input: [
      'link del mgmt0', 'link del mig0', `link add wan0 type veth peer name lan0 netns ${outside}`,
      'addr add 198.19.0.2/24 dev wan0', 'link set wan0 up', 'route add default via 198.19.0.1', '',
    ].join('\n') });
    await site.#onRouter(['sh', '-ec', 'ip addr add 198.19.0.1/24 dev lan0; ip link set lan0 up; '
      + 'echo 1 > /proc/sys/net/ipv4/ip_forward']);
    await site.#onRouter(['nft', natRules]);
    for (const directory of [imageDirectory(site.lab), site.edgeImages]) mkdirSync(directory);
    return site;
  }

  /** The `--dir` of a host. */
  dir(side: Side): string {
    return join(this.lab.directories.data, this.lab.host(side).name);
  }

  /** What the edge host sees in place of the core's image directory; empty at first. */
  get edgeImages(): string {
    return join(this.lab.directories.data, 'edge-images');
  }

  /** Runs `novacron init` on the core host and `novacron join --edge` on the other. */
  async install(...initOptions: string[]): Promise<void> {
    const { token } = await this.json<{ token: string }>(core, 'init', ...this.#options(core),
      '--address', this.lab.host(core).managementAddress, ...initOptions);
    await this.join(token);
  }

  async join(token: string): Promise<void> {
    await this.json(edge, 'join', token, '--edge', ...this.#options(edge));
  }

  /** Runs `novacron …` on a host. */
  run(side: Side, ...args: string[]): Promise<CommandOutput> {
    const ownImages = ['unshare', '--mount', 'sh', '-c',
      'mount --bind "$0" "$1" && shift && exec "$@"', this.edgeImages, imageDirectory(this.lab)];
    const [program = '', ...rest] = commandIn(this.lab.host(side).namespace,
      [...side === edge ? ownImages : [], process.execPath, scriptPath('cli/main.ts'), ...args]);
    const env = {
      ...process.env, [labVariable]: this.lab.id,
      NOVACRON_CONFIG: join(this.dir(core), 'etc/operator.json'),
    };
    return new Promise((resolve) => execFile(program, rest, { env }, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : Number(error.code ?? 1), stdout, stderr })));
  }

  /** The JSON result of a command that must succeed. */
  async json<Result>(side: Side, ...args: string[]): Promise<Result> {
    const { code, stdout, stderr } = await this.run(side, ...args, '--json');
    if (code === 0) return JSON.parse(stdout.trimEnd().split('\n').at(-1) ?? '') as Result;
    throw new CodedError('internal', `novacron ${args[0]} exited with ${code}: ${stderr}${stdout}`);
  }

  async entry(vm: string): Promise<VmEntry> {
    return (await this.json<{ entry: VmEntry }>(core, 'vm', 'show', vm)).entry;
  }

  /** Returns the arguments that create a lab guest with local autonomy on the edge host. */
  creation(name: string, guest: number, changes: object = {}): string[] {
    const { kernel, initrd, dataQcow2, kernelCommandLine } =
      placeGuestImage(imageDirectory(this.lab));
    const path = join(this.lab.directories.data, `${name}.json`);
    const address = `${addressOf(guest)}/24`;
    writeFileSync(path, JSON.stringify({
      name, memory: '192MiB', cpuModel: 'qemu64', autonomy: 'local', image: dataQcow2,
      nics: [{ address }],
      boot: { kernel, initrd, commandLine: `${kernelCommandLine} novacron.ip=${address}` },
      ...changes,
    }));
    return ['vm', 'create', '--spec', path, '--host', this.lab.host(edge).name];
  }

  /** A client on the VMs' network, once that guest answers. */
  client(guest: number): Promise<OutsideClient> {
    const { id: labId, plan: { clientNamespace: namespace } } = this.lab;
    const target = { labId, namespace, address: addressOf(guest), writeEveryMs: 20 };
    return OutsideClient.whenGuestAnswers({ ...target, echoEveryMs: 50 }, bootMsMax);
  }

  /** The incarnations of the VM that have a VMM, on both hosts. */
  async vmmsOf(vm: string): Promise<string[]> {
    const found = await Promise.all([core, edge].map((side) => findVmms(this.#memoryDir(side))));
    return [...new Set(found.flat().flatMap((one) => (one.vm === vm ? [one.incarnation] : [])))];
  }

  /** Drops all packets at the router, so that neither side is told. */
  async cutLink(): Promise<void> {
    await this.#onRouter(['nft',
      'table ip cut { chain lost { type filter hook forward priority 0; drop; }; }']);
  }

  async mendLink(): Promise<void> {
    await this.#onRouter(['nft', 'add table ip cut; delete table ip cut']);
  }

  /** Bytes that the edge host has sent and received on its link, with Ethernet headers. */
  async linkBytes(): Promise<number> {
    const counted = await namespaceBytes(this.lab.host(edge).namespace, 'wan0');
    return counted === null ? NaN : counted.sentBytes + counted.receivedBytes;
  }

  async powerOff(): Promise<void> {
    await loseVolatileState(this.lab, this.lab.host(edge));
    rmSync(join(this.dir(edge), 'run'), { recursive: true, force: true });
  }

  async powerOn(): Promise<void> {
    await this.json(edge, 'services', 'start', '--dir', this.dir(edge));
  }

  #memoryDir(side: Side): string {
    return join(this.lab.directories.memory, this.lab.host(side).name);
  }

  #options(side: Side): string[] {
    return ['--dir', this.dir(side), '--name', this.lab.host(side).name, '--bridge', vmBridge,
      '--memory-dir', this.#memoryDir(side), '--images', imageDirectory(this.lab),
      '--accelerator', 'tcg', '--uid-base', String(200_000 + side * 1_000)];
  }

  #onRouter(command: readonly string[]): Promise<string> {
    return runCommand(commandIn(this.lab.host(router).namespace, command));
  }
}
