/** Applies the options of a repeated `init` or `join` that differ from the host's configuration. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { readBridges } from '../../lib/bridges.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import { requireBridge } from './bridge-choice.ts';
import { checkDirectories } from './detect.ts';
import type { HostFlags } from './detect.ts';
import { editConfig } from './edit-config.ts';
import type { KeyEdit } from './edit-config.ts';
import { configPath } from './machine.ts';
import type { HostChoices, Machine } from './machine.ts';
import { supervisorOf } from './services.ts';

/** The choices that a repeated run may change. */
export const changeableChoices = ['bridge', 'images', 'memoryDir', 'accelerator'] as const;

/** The limit of `imageDirectories`. */
const imageDirectoryCountMax = 16;

const hostKeys = z.looseObject({
  vmBridge: z.string().nullish(), imageDirectories: z.array(z.string()).default([]),
  memoryDir: z.string().optional(), accelerator: z.enum(['kvm', 'tcg']).optional(),
  edge: z.boolean().default(false),
});

function readHostKeys({ layout, host: { edge } }: Machine): z.infer<typeof hostKeys> {
  const path = configPath(layout, 'host');
  return existsSync(path) ? readConfigFile({ path, schema: hostKeys }) : hostKeys.parse({ edge });
}

/** The machine with the choices in host.json, which the operator may have edited. */
export function asConfigured(machine: Machine): Machine {
  const { host } = machine;
  const { vmBridge, imageDirectories: [images], memoryDir, accelerator, edge } =
    readHostKeys(machine);
  return { ...machine, host: {
    ...host, bridge: vmBridge ?? host.bridge, images: images ?? host.images,
    memoryDir: memoryDir ?? host.memoryDir, accelerator: accelerator ?? host.accelerator,
    // Under 0.2.0 an edit of host.json promoted a host. The ledger knows whether it did.
    edge: host.edge && edge,
  } };
}

const entriesOf = (dir: string): string[] => (existsSync(dir) ? readdirSync(dir) : []);

interface Edit extends KeyEdit {
  readonly file: string;
}

function editsOf(machine: Machine, changes: Partial<HostChoices>): Edit[] {
  const { bridge, images, memoryDir, accelerator } = changes;
  // Templates and VMs name their images by path, so a directory that holds some stays listed.
  const directories = images === undefined ? undefined : [images,
    ...readHostKeys(machine).imageDirectories
      .filter((dir) => dir !== images && entriesOf(dir).length > 0),
  ].slice(0, imageDirectoryCountMax);
  return [
    { file: 'authority', key: ['cluster', 'vmBridge'], value: bridge },
    { file: 'operator', key: ['hosts', machine.host.name, 'imageDirectories'], value: directories },
    ...Object.entries({ vmBridge: bridge, imageDirectories: directories, memoryDir, accelerator })
      .map(([key, value]) => ({ file: 'host', key: [key], value })),
  ].map((edit) => ({ ...edit, file: configPath(machine.layout, edit.file) }))
    .filter(({ file, value }) => value !== undefined && existsSync(file));
}

/** The runner accounts for, and migrates, only VMs of its own memory directory and accelerator. */
function requireNoGuests({ host }: Machine, changes: Partial<HostChoices>): void {
  if ((changes.memoryDir ?? changes.accelerator) === undefined) return;
  const vms = entriesOf(host.memoryDir).filter((name) => name.endsWith('.ram'))
    .map((name) => name.replace(/\..*/, ''));
  if (vms.length === 0) return;
  throw new CodedError('input/invalid', `${changes.memoryDir === undefined ? '--accelerator'
    : '--memory-dir'} cannot change while VMs run here (${vms.join(', ')}). Drain the host, or `
    + 'power them down with `novacron services stop --guests`, and repeat the command');
}

/** Returns the changed machine. Restarts the running services whose files have changed. */
export async function changeHost(
  known: Machine, flags: HostFlags, report: (line: string) => void,
): Promise<Machine> {
  const machine = asConfigured(known);
  const { host, layout } = machine;
  const differing = ({ host: from }: Machine) =>
    changeableChoices.filter((key) => flags[key] !== undefined && flags[key] !== from[key]);
  const valuesOf = (keys: ReturnType<typeof differing>): Partial<HostChoices> =>
    Object.fromEntries(keys.map((key) => [key, flags[key]]));
  // A script that repeats its first command must not undo an edit.
  const asked = differing(known);
  for (const key of differing(machine).filter((one) => !asked.includes(one))) {
    report(`warning: ${key} stays ${host[key]}, as edited in ${configPath(layout, 'host')}`);
  }
  if (asked.length === 0) return machine;
  const changed = differing(machine).filter((key) => asked.includes(key));
  const changes = valuesOf(changed);
  if (changes.bridge !== undefined) requireBridge(changes.bridge, await readBridges());
  checkDirectories(changes, report);
  requireNoGuests(machine, changes);
  for (const edit of editsOf(known, valuesOf(asked))) await editConfig(edit.file, [edit]);
  const result = { ...machine, host: { ...host, ...changes } };
  const tellsJoiners = machine.founder !== null && asked.includes('bridge');
  // Without this file, an interrupted first run has started nothing.
  if (existsSync(configPath(layout, 'host'))) {
    await supervisorOf(result).restart(tellsJoiners ? ['authority', 'runner'] : ['runner']);
  }
  // These hold the memory of VMs that have left, and nothing else would free it.
  for (const cache of changes.memoryDir === undefined ? [] : ['.baselines', '.tries']) {
    rmSync(join(host.memoryDir, cache), { recursive: true, force: true });
  }
  // Last, so that repeating an interrupted run still finds the difference.
  await editConfig(configPath(layout, 'machine'),
    [{ key: ['host'], value: { ...known.host, ...valuesOf(asked) } }]);
  for (const key of changed) report(`changed ${key} from ${host[key]} to ${changes[key]}`);
  if (changes.bridge !== undefined) {
    report(`running VMs stay on ${host.bridge} until they are stopped and started, or migrate`);
  }
  return result;
}
