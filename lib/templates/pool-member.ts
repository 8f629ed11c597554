/** The spec of a pool's member. */
import { hash } from 'node:crypto';
import type { ProjectEntry } from '../../contracts/api/project.ts';
import { CodedError } from '../../contracts/failures.ts';
import { unusableChecks } from '../../contracts/health/policy.ts';
import { parseVmRequest, type VmRequest } from '../../contracts/input/vm-request.ts';
import { addressOfSlot } from '../../contracts/pools/addresses.ts';
import { memberLabel, poolLabel } from '../../contracts/pools/pool.ts';
import type { Member, Pool, Revision } from '../../contracts/pools/pool.ts';
import { canonicalJson } from '../canonical-json.ts';
import { specInProject } from './template.ts';

export interface PoolSetup {
  readonly pool: Pick<Pool, 'name' | 'id' | 'settings'>;
  readonly project: ProjectEntry | undefined;
  readonly isIsolated: boolean;
}

export const memberName = (pool: string, slot: number): string => `${pool}-${slot}`;
export const slotOf = (vm: string): number => Number(vm.split('-').at(-1));

/** A successor keeps it, so that neighbour caches and DHCP leases stay right. */
const macAddressOf = (poolId: string, slot: number): string => `52${
  (hash('sha256', poolId).slice(0, 7) + slot.toString(16).padStart(3, '0')).replace(/../g, ':$&')}`;

export function memberSpec(
  { pool, project, isIsolated }: PoolSetup, { template, addresses, gateway }: Revision,
  { vm: name, token }: Pick<Member, 'vm' | 'token'>,
): VmRequest {
  const base = project === undefined ? template
    : specInProject({ ...isIsolated && { firewall: {} }, ...template }, project, name, {});
  const [first, ...others] = base.nics ?? [{}];
  if (first === undefined && addresses !== undefined) {
    throw new CodedError('input/invalid', 'the template or the project has no network');
  }
  const slot = slotOf(name);
  const card =
    { macAddress: macAddressOf(pool.id, slot), address: addressOfSlot(addresses, slot), gateway };
  return parseVmRequest({
    ...base, name, nics: first === undefined ? [] : [{ ...first, ...card }, ...others],
    labels: { ...template.labels, [poolLabel]: pool.name, [memberLabel]: token },
  }, `a member of ${pool.name}`);
}

function objectionTo(template: VmRequest, { pool: { settings }, project }: PoolSetup) {
  if (project?.templates.includes(settings.template) === false) {
    return `is not among the templates of the project ${project.name}`;
  }
  if (project === undefined && template.project !== undefined) {
    return `names the project ${template.project}: give the pool that project`;
  }
  if (template.placement?.burst !== undefined) return 'may burst, but a pool uses no cloud';
  if (template.health?.checks.some(({ address }) => address !== undefined)) {
    return 'checks one address for all members: remove `address` from its checks';
  }
  return unusableChecks(template, settings.addresses !== undefined).length === 0 ? null
    : 'has a tcp or http check, so the pool needs `addresses`';
}

/** Fails unless the pool can make members from the template. */
export function revisionOf(setup: PoolSetup, template: VmRequest | undefined): Revision {
  const { name, settings: { addresses, gateway, ...settings } } = setup.pool;
  if (template === undefined) {
    throw new CodedError('api/unknown',
      `no template is named ${settings.template}; see \`novacron template list\``);
  }
  const objection = objectionTo(template, setup);
  if (objection !== null) {
    throw new CodedError('input/invalid', `the template ${settings.template} ${objection}`);
  }
  // Neither another name for the template nor a longer range changes a member.
  const content = [{ ...template, name }, addressOfSlot(addresses, 1) ?? null, gateway ?? null];
  const id = hash('sha256', canonicalJson(content)).slice(0, 8);
  const revision = { id, template, addresses, gateway };
  memberSpec(setup, revision, { vm: memberName(name, 1), token: id });
  return revision;
}
