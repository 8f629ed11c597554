/** Decides whether a principal may call an operation on a resource that has been resolved. */
import type { Principal } from '../../contracts/api/access.ts';
import { isOwned } from '../../contracts/api/operation.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { Call, Operation } from './operation.ts';
import type { Fields, Resource, Subject } from './resource.ts';
import type { Services } from './services.ts';

const openedToMembers = new Set(['editVm', 'getVmLogs', 'listPoints', 'restoreVm', 'listSnapshots',
  'createSnapshot', 'revertSnapshot', 'deleteSnapshot']);

/** Release 0.2.0 decided these on the cluster, so policies that name it must keep their effect. */
const followsClusterPolicies = ({ id, resource, inProjects }: Operation): boolean =>
  isOwned(resource) && (inProjects !== true || openedToMembers.has(id));

/** Failure: api/forbidden with the cause, or else the resource's own. */
export function authorise(
  { policy }: Services, principal: Principal, row: Operation, path: Fields, resource: Resource,
): Pick<Call, 'resource' | 'may'> {
  const denial = ({ project, vm = path.vm }: Subject, onlyForbids = false): string | null =>
    (row.access === 'public' || row.access === 'self' ? null
      : policy({ principal, action: row, project, vm, host: path.host, onlyForbids }));
  const answers = new Map<string | undefined, boolean>();
  const may = (project: string | undefined): boolean => answers.get(project)
    ?? answers.set(project, denial({ project, vm: resource.vm }) === null).get(project)!;
  const denialOfResource = (): string | null => {
    const seesPart = row.resource === 'projects'
      && principal.grants.some((one) => may(one.project));
    if (seesPart) return null;
    if (!followsClusterPolicies(row)) return denial(resource);
    const cluster = { vm: resource.vm };
    if (may(undefined)) return denial(resource, true);
    // A failover or a release can harm more than the project, so no permit on it gives them.
    if (row.access === 'administer') return denial(cluster);
    return denial(cluster, true) ?? denial(resource);
  };
  let reason = denialOfResource();
  for (const subject of resource.named ?? []) reason ??= denial(subject, true);
  if (reason !== null) {
    throw new CodedError('api/forbidden', `${principal.name} may not ${row.id}: ${reason}`);
  }
  if (resource.failure !== undefined) throw resource.failure;
  return { resource, may };
}
