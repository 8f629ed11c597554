/** A lab with a directory repository and protected guests, for tests of restores and drills. */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { connect, type NovaCron } from '../../client/index.ts';
import { vmName } from '../../contracts/identity.ts';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import { hostStateDirectory } from '../../lab/compose.ts';
import { commandIn, labVariable, processesOfLab } from '../../lab/processes.ts';
import { scriptPath } from '../../lib/installation.ts';
import { retryOnError } from '../../lib/poll.ts';
import { vmPaths, type VmPaths } from '../../runners/hypervisor/vm-directory.ts';
import { MoveStage, type StageGuest, type StageWish } from './move-stage.ts';

const askRedis = `const [host, line] = process.argv.slice(1);
  const socket = require('net').connect(6379, host, () => socket.write(line + '\\r\\n'));
  socket.once('data', (reply) => { console.log(String(reply).trim().split('\\n').at(-1)); process.exit(); });
  setTimeout(() => process.exit(1), 3000);`;

export class RestoreStage {
  readonly stage: MoveStage;
  readonly client: NovaCron;
  readonly store: string;

  private constructor(stage: MoveStage, client: NovaCron) {
    this.stage = stage;
    this.client = client;
    this.store = this.file('store');
  }

  static async raise(hostCount: number, more: Partial<StageWish> = {}): Promise<RestoreStage> {
    const stage = await MoveStage.raise({ hostCount, ...more });
    try {
      const lab = new RestoreStage(stage, await connect({ config: stage.services.operatorConfigPath }));
      await lab.ok('repository', 'add', 'offsite', lab.store, '--key-file', lab.file('store.key'));
      return lab;
    } catch (error) {
      await stage.lower();
      throw error;
    }
  }

  /** A path in the lab's directory, written if `content` is given. */
  file(name: string, content?: string): string {
    const path = join(this.stage.lab.directories.data, name);
    if (content !== undefined) writeFileSync(path, content);
    return path;
  }

  /** Runs the real CLI. */
  novacron(...args: string[]): Promise<{ code: number; out: string; err: string }> {
    return this.novacronUnder([], args);
  }

  /** Runs it behind other words, such as those of `nsenter`. */
  novacronUnder(words: readonly string[], args: readonly string[]): ReturnType<RestoreStage['novacron']> {
    const [program = '', ...rest] = [...words, process.execPath, scriptPath('cli/main.ts'), ...args];
    const env = { ...process.env, NOVACRON_CONFIG: this.stage.services.operatorConfigPath,
      [labVariable]: this.stage.lab.id };
    return new Promise((resolve) => {
      execFile(program, rest, { env },
        (error, out, err) => resolve({ code: Number(error?.code ?? 0), out, err }));
    });
  }

  async ok(...args: string[]): Promise<string> {
    const { code, out, err } = await this.novacron(...args);
    expect(code, `novacron ${args.join(' ')}\n${out}${err}`).toBe(0);
    return out;
  }

  /** A protected guest on the first host, whose Redis keeps its data on a raw disk. */
  async protectedGuest(name: string, octet: number): Promise<StageGuest> {
    const guest = await this.stage.guest({
      name, octet, memoryMib: 128, disk: { format: 'raw', sizeBytes: 64 * mib, sourceImage: null } });
    await this.ok('protect', name, '--to', 'offsite');
    return guest;
  }

  /** One Redis command from the production network; throws if nothing answers. */
  async redis(address: string, line: string): Promise<string> {
    return (await runCommand(commandIn(this.stage.lab.plan.clientNamespace,
      [process.execPath, '-e', askRedis, address, line]))).trim();
  }

  /** Like `redis`, for a guest that still boots or has a new MAC address. */
  untilRedis(address: string, line: string): Promise<string> {
    return retryOnError(async () => {
      await runCommand(['ip', '-n', this.stage.lab.plan.clientNamespace, 'neigh', 'flush', 'all']);
      const reply = await this.redis(address, line);
      if (reply.startsWith('-LOADING')) throw new Error(reply);
      return reply;
    }, { timeoutMs: 120_000, intervalMs: 500 });
  }

  paths(vm: string, host = 1): VmPaths {
    return vmPaths(join(hostStateDirectory(this.stage.lab, this.stage.lab.host(host)), 'vms'), vmName(vm));
  }

  /** What drills have left: ledger entries, files, memory, processes, namespaces and pins. */
  async drillLeftovers(): Promise<string[]> {
    const { lab, ledger } = this.stage;
    const isDrill = (text: string): boolean => /drill-[0-9a-f]{8}/.test(text);
    const commandOf = (pid: number): string => {
      try {
        return readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ');
      } catch {
        return '';
      }
    };
    return [
      ...(await ledger.listVms()).filter(({ phase }) => phase !== 'absent').map(({ vm }) => vm),
      ...lab.plan.hosts.flatMap((host) => [
        ...readdirSync(join(hostStateDirectory(lab, host), 'vms')),
        ...readdirSync(join(lab.directories.memory, host.name))]),
      ...readdirSync(this.store, { recursive: true, withFileTypes: true })
        .filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name)),
    ].filter(isDrill).concat(processesOfLab(lab.id).map(({ pid }) => commandOf(pid))
      .filter((command) => isDrill(command) || /^sleep infinity|probe\.ts/.test(command)));
  }

  async lower(): Promise<void> {
    await this.client.close();
    await this.stage.lower();
  }
}
