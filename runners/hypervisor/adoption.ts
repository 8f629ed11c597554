/**
 * Discovery of VMs at runner startup, because VMMs outlive the runner. Classifies running VMs,
 * stopped VMs and orphans; host/vm/orphan-sweep.ts removes orphans after checking the ledger.
 */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Incarnation, VmName } from '../../contracts/identity.ts';
import type { VmRunState } from '../../contracts/runner.ts';
import type { HypervisorConfig } from './hypervisor-config.ts';
import { isHalfMade, listVmDirectories, readIdentity, vmPaths } from './vm-directory.ts';
import { findVmms, ownerOfMemory, type VmmProcess } from './vmm-processes.ts';

/** One VM as `list` shows it. */
export interface VmOnHost {
  readonly vm: VmName;
  readonly runState: VmRunState;
  readonly incarnation: Incarnation | null;
  readonly vmmPid: number | null;
}

/** The result of `adopt`. */
export interface Adoption {
  /** VMs with a live VMM; an unresponsive one is `failed`. */
  readonly running: readonly VmOnHost[];
  /** VMs whose VMM is not there. */
  readonly stopped: readonly VmName[];
  readonly orphans: readonly Orphan[];
}

/** Something on the host that no VM accounts for. */
export interface Orphan {
  /**
   * `directory`: no identity file, so partly created or removed. `damaged`: an unreadable identity
   * file, which needs an operator. `process`: a VMM or guard that no identity file names.
   */
  readonly kind: 'directory' | 'damaged' | 'process' | 'memory-file';
  /** Null for a file that is not named as ours are. */
  readonly vm: VmName | null;
  /** Path, or process id as text. */
  readonly what: string;
  readonly reason: string;
  /** A guest may have run from it. */
  readonly hasRun: boolean;
  /** Incarnation of the VMM or of the memory file; null for a directory. */
  readonly incarnation: Incarnation | null;
  readonly process?: VmmProcess;
}

/** Finds crash leftovers in the VM and memory directories. Changes nothing. */
export async function findOrphans(
  { vmsDirectory, memoryDirectory }: Pick<HypervisorConfig, 'vmsDirectory' | 'memoryDirectory'>,
): Promise<readonly Orphan[]> {
  // First of all: an identity names a file before it is made, and a VMM before it is started.
  const memoryFiles = (await readdir(memoryDirectory)).filter((name) => name.endsWith('.ram'));
  const vmms = await findVmms(memoryDirectory);
  const orphans: Orphan[] = [];
  const accountedFor = new Set<string>();
  const unclear = new Set<string>();
  for (const vm of await listVmDirectories(vmsDirectory)) {
    const paths = vmPaths(vmsDirectory, vm);
    const identity = await readIdentity(paths).catch(() => 'damaged' as const);
    if (identity === 'damaged') {
      unclear.add(vm);
      const reason = 'its identity is damaged';
      orphans.push({
        kind: 'damaged', vm, what: paths.directory, reason, hasRun: true, incarnation: null });
    } else if (identity === null) {
      const hasRun = !(await isHalfMade(paths));
      const reason = hasRun ? 'it was not removed to the end' : 'it was not made to the end';
      orphans.push({
        kind: 'directory', vm, what: paths.directory, reason, hasRun, incarnation: null });
    } else if (identity.memoryPath !== null) {
      accountedFor.add(identity.memoryPath);
    }
  }
  for (const process of vmms) {
    const { vm, incarnation, pid } = process;
    const memoryPath = join(memoryDirectory, `${vm}.${incarnation}.ram`);
    if (accountedFor.has(memoryPath) || unclear.has(vm)) continue;
    const reason = 'no VM has this VMM';
    const what = String(pid);
    orphans.push({ kind: 'process', vm, what, reason, hasRun: true, incarnation, process });
  }
  for (const name of memoryFiles) {
    const { vm, incarnation } = ownerOfMemory(name) ?? { vm: null, incarnation: null };
    const what = join(memoryDirectory, name);
    if (accountedFor.has(what) || (vm !== null && unclear.has(vm))) continue;
    const reason = 'no VM has this memory';
    orphans.push({ kind: 'memory-file', vm, what, reason, hasRun: true, incarnation });
  }
  return orphans;
}

/** Examines every VM directory, then the memory files. Changes nothing. */
export async function adoptVms(
  config: HypervisorConfig,
  look: (vm: VmName) => Promise<VmOnHost>,
): Promise<Adoption> {
  const running: VmOnHost[] = [];
  const stopped: VmName[] = [];
  const orphans = await findOrphans(config);
  const unreal = new Set(orphans
    .filter(({ kind }) => kind === 'directory' || kind === 'damaged').map(({ vm }) => vm));
  const vms = (await listVmDirectories(config.vmsDirectory)).filter((vm) => !unreal.has(vm));
  for (const seen of await Promise.all(vms.map(look))) {
    if (seen.runState === 'stopped') stopped.push(seen.vm);
    else running.push(seen);
  }
  return { running, stopped, orphans };
}
