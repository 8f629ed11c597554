/** The parts of the units that depend on this machine. They are rewritten at every start. */
import { join } from 'node:path';
import { z } from 'zod';
import { publicFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { mountUnitsOf } from '../../lib/boot-wait.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import { repositoryGroup } from '../../lib/repository/shared-directory.ts';
import { allowSwtpm } from '../doctor/apparmor.ts';
import { databaseUser } from './database/config.ts';
import { run } from './detect.ts';
import { configPath } from './machine.ts';
import type { Machine } from './machine.ts';

const hostKeys = z.looseObject({
  stateDir: z.string().optional(), memoryDir: z.string().optional(), rdma: z.unknown().optional(),
});

/** A damaged file is the runner's to report. */
function readHostKeys({ layout, host }: Machine) {
  const defaults = { stateDir: layout.state('host'), memoryDir: host.memoryDir, hasRdma: false };
  try {
    const { stateDir = defaults.stateDir, memoryDir = defaults.memoryDir, rdma = null } =
      readConfigFile({ path: configPath(layout, 'host'), schema: hostKeys });
    return { stateDir, memoryDir, hasRdma: rdma !== null };
  } catch {
    return defaults;
  }
}

const writeDropIn = (service: string, lines: readonly string[]): Promise<void> =>
  writeFileAtomically({
    path: join('/etc/systemd/system', `novacron-${service}.service.d`, '10-novacron.conf'),
    data: ['# Overwritten by `novacron init`, `join` and `services start`.', ...lines, '']
      .join('\n'),
    mode: publicFileMode,
  });

async function runnerLines(machine: Machine): Promise<string[]> {
  const { stateDir, memoryDir, hasRdma } = readHostKeys(machine);
  const modules = hasRdma ? ['modprobe@ib_uverbs.service', 'modprobe@rdma_ucm.service'] : [];
  // Not RequiresMountsFor=: if a mount failed once, nothing would start the runner after it.
  const mounts = (await mountUnitsOf([stateDir, memoryDir])).filter(({ length }) => length < 256);
  return ['[Unit]', ...modules.map((unit) => `Wants=${unit}`),
    ...[...modules, ...mounts].map((unit) => `After=${unit}`)];
}

async function ensureRepositoryGroup(): Promise<void> {
  const { name, gid } = repositoryGroup;
  await run('getent', 'group', name).catch(() => run('groupadd', '--gid', String(gid), name))
    .catch(() => run('groupadd', '--system', name));
}

export async function writeUnitSettings(
  machine: Machine, services: readonly string[],
): Promise<void> {
  await writeDropIn('runner', await runnerLines(machine));
  if (services.includes('temporal') && services.includes('database')) {
    await writeDropIn('temporal', ['[Service]', `SupplementaryGroups=${databaseUser}`]);
  }
  await ensureRepositoryGroup();
  // As the primary group, because NFS servers may ignore a client's other groups.
  for (const service of services.filter((one) => one === 'control' || one === 'api')) {
    await writeDropIn(service,
      ['[Service]', `Group=${repositoryGroup.name}`, `SupplementaryGroups=novacron-${service}`]);
  }
}

/** A failure must not keep the services down; `novacron doctor` reports it. */
export const adaptAppArmor = (machine: Machine): Promise<void> =>
  allowSwtpm(readHostKeys(machine).stateDir).catch(() => undefined);
