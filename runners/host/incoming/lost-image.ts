/**
 * Post-copy after the source host went down: the missing pages are lost, and vCPUs that wait for
 * one never continue. The source's next runner reports the loss, and the target boots the VM cold
 * (docs/design/ownership.md).
 */
import type { VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { resolveEndpoint } from '../addresses.ts';
import type { HostContext } from '../host-context.ts';
import type { GreetingRefusal } from '../migration/peer-link.ts';
import { endpointOf, Route, type RouteContext } from '../outgoing/route.ts';
import type { TargetMigration } from '../migration/target/target-migration.ts';

/** At the source: reports the loss and throws the target's reply, vm/memory-lost. */
export async function reportLostImage(
  context: RouteContext, { migration, owner, epoch }: VmEntry,
): Promise<void> {
  const hosts = await context.world.ledger.listHosts();
  const target = hosts.find(({ facts }) => facts.name === owner)?.facts;
  if (target === undefined || owner === null || migration === null) return;
  const endpoint = await resolveEndpoint(endpointOf(target));
  const link = await new Route(context, { target: owner, endpoint }).open(
    endpoint, { version: 1, kind: 'hello', migration, epoch: epoch - 1, imageLost: true });
  link.close();
}

/** At the target: ends the VMM; the VM is started again like any that has lost its VMM. */
export function endWithoutImage(
  { hypervisor, log }: Pick<HostContext, 'hypervisor' | 'log'>,
  vm: VmName,
  move: Pick<TargetMigration, 'stage' | 'session' | 'isClosed'>,
): GreetingRefusal {
  const runs = move.stage === 'running' && !move.isClosed;
  const missingPages = runs ? move.session.snapshot().missingPages : 0;
  if (missingPages === 0) {
    return { code: 'migration/past-return', detail: 'no page of the lost image is missing here' };
  }
  log.error({ vm, missingPages }, 'the source has lost pages of this VM: it is rebooted');
  hypervisor.killVm(vm).catch((error: unknown) => {
    log.error({ vm, error: String(error) }, 'the VM without its pages could not be ended');
  });
  return { code: 'vm/memory-lost', detail: `${missingPages} pages went down with the source` };
}
