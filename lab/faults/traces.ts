/** What a VM has on a host of a lab, as seen from outside: files, card, processes. */
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { hostName } from '../../contracts/identity.ts';
import type { VmName } from '../../contracts/identity.ts';
import { tapName } from '../../runners/hypervisor/tap.ts';
import { vmPaths } from '../../runners/hypervisor/vm-directory.ts';
import { runCommand } from '../command.ts';
import { hostStateDirectory } from '../compose.ts';
import type { Lab } from '../lab.ts';
import type { LabHost } from '../network/plan.ts';
import { processesNaming } from '../processes.ts';
import { vmmsBelow } from './watch.ts';

/** A VM on a host. */
export interface VmAt {
  readonly lab: Lab;
  readonly host: LabHost;
  readonly vm: VmName;
}

export const pathsOn = ({ lab, host, vm }: VmAt): ReturnType<typeof vmPaths> =>
  vmPaths(join(hostStateDirectory(lab, host), 'vms'), vm);

/** Memory files of a VM, and what lies beside them. */
export function memoryOn({ lab, host, vm }: VmAt): string[] {
  const directory = join(lab.directories.memory, host.name);
  return (existsSync(directory) ? readdirSync(directory) : [])
    .filter((name) => name.startsWith(`${vm}.`)).map((name) => join(directory, name));
}

/** What of a VM lies or runs on a host. */
export async function remainsOn(at: VmAt): Promise<string[]> {
  const { host, vm } = at;
  const { directory } = pathsOn(at);
  const links = await runCommand(['ip', '-n', host.namespace, '-o', 'link', 'show']);
  const tap = tapName({ host: hostName(host.name), vm, nic: 'n0' });
  return [
    ...(existsSync(directory) ? [`${host.name}: its directory`] : []),
    ...memoryOn(at).map((path) => `${host.name}: memory ${basename(path)}`),
    ...(links.includes(`${tap}:`) ? [`${host.name}: its card`] : []),
    ...processesNaming(directory).map(({ name }) => `${host.name}: process ${name}`),
  ];
}

/** What a VM has twice on its own host: one of the two is a rest. */
export function twiceOn(at: VmAt): string[] {
  const images = memoryOn(at).filter((path) => path.endsWith('.ram'));
  const vmms = vmmsBelow(pathsOn(at).directory);
  return [
    ...(images.length > 1 ? [`${at.host.name}: ${images.length} memory files`] : []),
    ...(vmms.length > 1 ? [`${at.host.name}: ${vmms.length} VMMs`] : []),
  ];
}

/** Parent of a process from /proc; 0 when it is gone. */
export function parentOf(pid: number): number {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    return Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1]);
  } catch {
    return 0;
  }
}

/** Null once the guard is dead: the VMM's parent is then a process outside the lab. */
export function guardOf(vmm: number): number | null {
  const pid = parentOf(vmm);
  try {
    return readFileSync(`/proc/${pid}/comm`, 'utf8').trim() === 'novacron-guard' ? pid : null;
  } catch {
    return null;
  }
}
