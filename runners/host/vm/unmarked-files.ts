/** Gives an origin to the VM directories that a runner before 0.3.0 has made. */
import type { VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { holdsNamesake, readOrigin, writeOrigin } from '../../hypervisor/disk/vm-origin.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import type { HostContext } from '../host-context.ts';
import { readEntry } from '../migration/ledger-steps.ts';

/** A VM that has never run anywhere cannot have files that have run, or another project's. */
async function mayOwnFiles(hypervisor: Hypervisor, entry: VmEntry): Promise<boolean> {
  const { vm, lastStarted, recovery, site, spec } = entry;
  if (lastStarted > 0 || recovery !== undefined || site !== undefined) return true;
  const { imageStamp } = await hypervisor.identity(vm);
  return imageStamp === null && (await hypervisor.spec(vm)).project === spec.project;
}

/** Runs before the runner takes any step. Files of no known VM count as older than 0.3.0. */
export async function markFiles({ hypervisor, world }: HostContext, vm: VmName): Promise<void> {
  const paths = hypervisor.paths(vm);
  const entry = await readEntry(world, vm);
  if (await readOrigin(paths) !== null) {
    // An older runner may have reused the directory, or the ledger lacked the entry at marking.
    const hasRunFromIt = entry?.startedBy && await holdsNamesake(paths, entry)
      && entry.startedBy === (await hypervisor.identity(vm)).incarnation;
    if (hasRunFromIt) await writeOrigin(paths, entry);
    return;
  }
  const isOwn = entry !== null && await mayOwnFiles(hypervisor, entry);
  await writeOrigin(paths, isOwn ? entry : { createdAtMs: 0 });
}
