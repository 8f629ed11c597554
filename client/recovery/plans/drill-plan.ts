/** Makes the plan of a drill, and finds checks that cannot pass. */
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import { checkInput } from '../../../contracts/input/problems.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { withPlanAddress } from '../../../contracts/recovery/plan-addresses.ts';
import { describeCheck, drillPlan } from '../../../contracts/recovery/plan.ts';
import type { HealthCheck, RecoveryPlan } from '../../../contracts/recovery/plan.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import type { ClientContext } from '../../context.ts';
import { readLogsDirectly } from '../../host-status/direct-reads.ts';
import { clusterOf } from '../repositories.ts';
import { readNewestPoints } from './newest-points.ts';
import { locateVms, planNameOf } from './plans-of-vms.ts';

const loginPrompt = 'login:';

export const readDrillPlan = (value: unknown): RecoveryPlan =>
  checkInput({ schema: drillPlan, value, source: 'the plan' });

/** A copy must get as far as its original has. Not every guest uses its serial console. */
async function defaultChecks({ backend }: ClientContext, entry: VmEntry | null | undefined) {
  const logs = entry && await readLogsDirectly(backend, entry).catch(() => null);
  return logs?.console.includes(loginPrompt) ? [{ console: loginPrompt }] : [];
}

export async function drillPlanOf(context: ClientContext, { vms, from, checks }: {
  readonly vms: readonly VmName[]; readonly from: string | undefined;
  readonly checks: readonly HealthCheck[];
}): Promise<RecoveryPlan> {
  const located = await locateVms(context, vms, from);
  const repositories = [...new Set(located.map(({ repository }) => repository))];
  if (repositories.length > 1) {
    throw new CodedError('input/invalid', 'a drill reads one repository, but these VMs are in '
      + `${repositories.join(' and ')}; drill them separately`);
  }
  const plan = readDrillPlan({ name: planNameOf(located), repository: repositories[0],
    vms: located.map(({ vm }) => ({ name: vm, checks })) });
  return checks.length > 0 ? plan : { ...plan, vms: await Promise.all(plan.vms.map(
    async (one, at) => ({ ...one, checks: await defaultChecks(context, located[at]?.entry) }))) };
}

const usesNetwork = ({ tcp, http }: HealthCheck): boolean => (tcp ?? http) !== undefined;

function obstacleOf(check: HealthCheck, { nics, guestAgent }: VmSpec): string | null {
  if (check.agent && !guestAgent) return 'lacks `guestAgent: true`; check its console instead';
  if (!usesNetwork(check)) return null;
  if (nics.length === 0) return 'has no network card; check its console or its agent instead';
  return check.address !== undefined || nics.some(({ address }) => address) ? null
    : 'has no fixed address, and the network of a drill has no DHCP; check its console or its '
      + 'agent instead. If the guest sets its own address, give the check an `address` in a plan';
}

/**
 * Says why one of the checks cannot pass, or returns null. A point that this machine cannot read is
 * left to the drill, whose host may reach it.
 */
export async function findImpossibleCheck(
  context: ClientContext, plan: RecoveryPlan,
): Promise<string | null> {
  const { repository, host, clouds = [] } = plan;
  const vms = plan.vms.filter(({ checks }) => checks.some((one) => one.agent ?? usesNetwork(one)));
  // A cloud runs only the console checks.
  if (vms.length === 0 || (host === undefined && clouds.length > 0)) return null;
  const wanted = vms.map(({ name }) => ({ vm: name, repository }));
  const points = await clusterOf(context)
    .then((cluster) => readNewestPoints(cluster, wanted)).catch(() => null);
  for (const { name, checks } of vms) {
    const spec = points?.get(name)?.point?.spec;
    for (const check of checks) {
      const obstacle = spec && obstacleOf(check, withPlanAddress(plan, spec));
      if (obstacle) return `the check "${describeCheck(check)}" cannot pass: ${name} ${obstacle}`;
    }
  }
  return null;
}
