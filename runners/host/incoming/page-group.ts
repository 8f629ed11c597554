/**
 * Finds memory on this host that an incoming VM can be deduplicated against: VMs of its page group
 * and their baselines. The spec determines membership, never the guest.
 */
import type { VmName } from '../../../contracts/identity.ts';
import type { RunningVm } from '../../../contracts/runner.ts';
import type { PageGroup } from '../../data-plane/sessions.ts';
import type { HostContext } from '../host-context.ts';
import { readEntry } from '../migration/ledger-steps.ts';

/** Memory files of one group; a VM that can't be asked helps nobody. */
async function pathsOf(
  { hypervisor, baselines, world }: Pick<HostContext, 'hypervisor' | 'baselines' | 'world'>,
  { name, pageGroup }: Pick<RunningVm, 'name' | 'pageGroup'>,
): Promise<readonly string[]> {
  const runs = (await hypervisor.living()).filter((vm) => vm !== name)
    .map(async (vm): Promise<string | null> => {
      const [spec, identity] = await Promise.all([hypervisor.spec(vm), hypervisor.identity(vm)]);
      return spec.pageGroup === pageGroup ? identity.memoryPath : null;
    });
  const groupOf = async (vm: VmName): Promise<string | undefined> =>
    (await readEntry(world, vm))?.spec.pageGroup;
  const left = (await baselines.list()).filter(({ place }) => place === 'memory')
    .map(async ({ vm, path }) => (await groupOf(vm) === pageGroup ? path : null));
  const found = await Promise.all([...runs, ...left].map((path) => path.catch(() => null)));
  return found.filter((path) => path !== null);
}

/**
 * Returns the group's files plus the VM's base images, whose contents its page cache holds. A VM
 * without a group, or on a host with groups off, gets only the base images, or null.
 */
export async function findPageGroup(
  context: Pick<HostContext, 'hypervisor' | 'baselines' | 'world'>
    & { readonly config: Pick<HostContext['config'], 'pageGroups'> },
  running: Pick<RunningVm, 'name' | 'pageGroup'>, baseImages: readonly (string | null)[] = [],
): Promise<PageGroup | null> {
  const images = baseImages.filter((path) => path !== null);
  if (running.pageGroup === undefined || !context.config.pageGroups) {
    // No spec can name such a group.
    return images.length === 0 ? null : { name: `vm/${running.name}`, memoryPaths: images };
  }
  return { name: running.pageGroup, memoryPaths: [...await pathsOf(context, running), ...images] };
}
