/** Decides whether a principal may call an operation, on the resource that its path names. */
import type { Principal } from '../../contracts/api/access.ts';
import { CodedError } from '../../contracts/failures.ts';
import { isVmName, parseMigrationId } from '../../contracts/identity.ts';
import type { Call, Operation } from './operation.ts';
import type { Services } from './services.ts';
import { findRun } from './workflow-runs.ts';
import type { RunMemo } from './workflow-runs.ts';

export type PathValues = Readonly<Record<string, string | undefined>>;

export const vmInPath = ({ vm, migration }: PathValues): string | undefined =>
  vm ?? (migration && (parseMigrationId(migration)?.vm ?? migration));

async function projectInPath({ backend }: Services, path: PathValues): Promise<string | undefined> {
  if (path['operation'] !== undefined) {
    return ((await findRun(backend, path['operation'])).memo as RunMemo | undefined)?.project;
  }
  const vm = vmInPath(path);
  if (vm === undefined || !isVmName(vm)) return path['project'];
  const entry = await (await backend.ledger()).readVm(vm);
  // A VM's migrations outlive it.
  if (entry === null && path['vm'] !== undefined) throw new CodedError('vm/unknown', vm);
  return entry?.spec.project;
}

/** Failure: api/forbidden, with the cause. */
export async function authorise(
  services: Services, principal: Principal, row: Operation, path: PathValues,
): Promise<Pick<Call, 'project' | 'may'>> {
  const denial = (project: string | undefined): string | null =>
    (row.access === 'public' || row.access === 'self' ? null : services.policy(
      { principal, action: row, project, vm: vmInPath(path), host: path['host'] }));
  const answers = new Map<string | undefined, boolean>();
  const may = (project: string | undefined): boolean =>
    answers.get(project) ?? answers.set(project, denial(project) === null).get(project)!;
  const project = row.inProjects && await projectInPath(services, path);
  const isList = row.inProjects && Object.keys(path).length === 0;
  if (may(project) || (isList && principal.grants.some((grant) => may(grant.project)))) {
    return { project, may };
  }
  throw new CodedError('api/forbidden', `${principal.name} may not ${row.id}: ${denial(project)}`);
}
