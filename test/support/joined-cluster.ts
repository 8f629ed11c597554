/** Lab hosts that are set up and used only through the `novacron` command, as an operator does. */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { imageDirectory } from '../../lab/compose.ts';
import { Lab } from '../../lab/lab.ts';
import { vmBridge } from '../../lab/network/plan.ts';
import { commandIn, labVariable } from '../../lab/processes.ts';
import { scriptPath } from '../../lib/installation.ts';

export interface CommandOutput {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export class JoinedCluster {
  readonly lab: Lab;
  /** Words before each command, such as `env NAME=VALUE`. */
  prefix: readonly string[] = [];

  private constructor(lab: Lab) {
    this.lab = lab;
  }

  /** Creates only the network; `lab.lower()` also ends what the commands have started. */
  static async raise(hostCount: number): Promise<JoinedCluster> {
    return new JoinedCluster(await Lab.raise({ hostCount }));
  }

  /** The `--dir` of a host. */
  dir(host: number): string {
    return join(this.lab.directories.data, `h${host}`);
  }

  /** Flags that keep a host's files inside the lab and put its VMs on the lab's network. */
  flags(host: number, { api = false } = {}): string[] {
    const { name, managementAddress } = this.lab.host(host);
    return ['--dir', this.dir(host), '--memory-dir', join(this.lab.directories.memory, name),
      '--images', imageDirectory(this.lab), '--name', name, '--bridge', vmBridge,
      '--accelerator', 'tcg', ...host === 1 ? ['--address', managementAddress, ...api ? [] : ['--no-api']] : []];
  }

  /** Runs `novacron …` in a host's namespace, with the first host's operator configuration. */
  run(host: number, ...args: string[]): Promise<CommandOutput> {
    const [program = '', ...rest] = commandIn(this.lab.host(host).namespace,
      [...this.prefix, process.execPath, scriptPath('cli/main.ts'), ...args]);
    const env = { ...process.env, [labVariable]: this.lab.id,
      NOVACRON_CONFIG: join(this.dir(1), 'etc/operator.json') };
    return new Promise((resolve) => execFile(program, rest, { env }, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : Number(error.code ?? 1), stdout, stderr })));
  }

  /** The JSON result of a command that must succeed. */
  async json(host: number, ...args: string[]): Promise<any> {
    const { code, stdout, stderr } = await this.run(host, ...args, '--json');
    expect(code, `novacron ${args[0]}: ${stderr}${stdout}`).toBe(0);
    expect(stderr).not.toContain('Warning');
    return JSON.parse(stdout.trimEnd().split('\n').at(-1) ?? '');
  }

  /** The logs of all services of a host. */
  logs(host: number): string {
    const folder = join(this.dir(host), 'log');
    return readdirSync(folder).map((name) => readFileSync(join(folder, name), 'utf8')).join('');
  }
}
