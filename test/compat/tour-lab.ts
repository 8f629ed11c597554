/** A lab of two hosts and an API server from the sources of any version, and the CLI's input files. */
import { copyFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { LabApi } from '../../lab/api.ts';
import type { Lab } from '../../lab/lab.ts';
import { labVariable } from '../../lab/processes.ts';
import { attempt } from '../support/integration-tools.ts';

export interface TourLab {
  readonly lab: Lab;
  readonly api: LabApi;
  readonly config: string;
}

export interface Answer {
  readonly exitCode: number;
  readonly output: Record<string, unknown>;
}

export const guestAddress = '198.18.1.10';

export async function raiseTourLab(root: string): Promise<TourLab> {
  const labs: typeof import('../../lab/lab.ts') = await import(join(root, 'lab/lab.ts'));
  const compose: typeof import('../../lab/compose.ts') = await import(join(root, 'lab/compose.ts'));
  const images: typeof import('../../lab/guest-image.ts') = await import(join(root, 'lab/guest-image.ts'));
  const servers: typeof import('../../lab/api.ts') = await import(join(root, 'lab/api.ts'));
  const lab = await labs.Lab.raise({ hostCount: 2 });
  try {
    const { kernel, initrd, kernelCommandLine } = images.placeGuestImage(compose.imageDirectory(lab));
    const address = `${guestAddress}/24`;
    const commandLine = `${kernelCommandLine} init_on_free=1 novacron.ip=${address} novacron.pattern=16M novacron.data=0M`;
    const hardware = {
      memory: '128MiB', cpuModel: 'qemu64', disks: [{ name: 'data', size: '32MiB' }],
      boot: { kind: 'kernel', kernel, initrd, commandLine },
    };
    const files = {
      'db.json': JSON.stringify({ name: 'db', ...hardware, nics: [{ name: 'n0', address }] }),
      'small.json': JSON.stringify(hardware),
      'plan.json': JSON.stringify(
        { name: 'shop', repository: 'offsite', vms: [{ name: 'db', checks: [{ tcp: 6379 }] }] }),
      'blank.raw': Buffer.alloc(1 << 20),
    };
    for (const [name, content] of Object.entries(files)) writeFileSync(join(lab.directories.data, name), content);
    copyFileSync(join(root, 'examples/functions/echo.wat'), join(lab.directories.data, 'echo.wat'));
    const services = await compose.composeLab({ lab, program: images.systemQemuProgram });
    return { lab, api: await servers.startApi(lab, services), config: services.operatorConfigPath };
  } catch (error) {
    await lab.lower();
    throw error;
  }
}

/** Runs the CLI of `root` with `--json` in the folder of the input files, which `$PWD` stands for. */
export async function runCli({ lab, config }: TourLab, root: string, line: string): Promise<Answer> {
  const cwd = lab.directories.data;
  const words = line.split(' ').map((word) => word.replace('$PWD', cwd));
  const { code, stdout, stderr } = await attempt([process.execPath, join(root, 'cli/main.ts'), ...words, '--json'],
    { cwd, env: { NOVACRON_CONFIG: config, [labVariable]: lab.id } });
  const last = stdout.trim().split('\n').at(-1)!;
  return { exitCode: code, output: last.startsWith('{') ? JSON.parse(last) : { stdout, stderr } };
}
