/**
 * Whose memory on this host may serve for a VM that comes: VMs of its page group, and what is kept
 * of such that left. Who is in a group says the VM's spec, never its guest.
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
 * With the VM's base images, whose files its page cache holds. A VM without a group, or on a host
 * that switches groups off, is alone with those; null where there are none.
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
