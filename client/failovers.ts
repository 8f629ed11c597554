/** Starts the failover of a host or a site. */
import { CodedError } from '../contracts/failures.ts';
import { defaultHostFailoverPolicy, failoverId } from '../contracts/host-failover.ts';
import type { HostFailoverPolicy, OfHost, OfSite } from '../contracts/host-failover.ts';
import { limits } from '../contracts/limits.ts';
import type { ClientContext, OptionName } from './context.ts';
import { readCount, readHostName, readVmName } from './parse.ts';

/** Named like the flags of `novacron host failover`. */
export interface FailoverOptions {
  readonly to?: readonly string[] | undefined;
  readonly fence?: string | undefined;
  readonly first?: readonly string[] | undefined;
  readonly after?: readonly { readonly vm: string; readonly needs: string }[] | undefined;
  readonly concurrency?: number | string | undefined;
  readonly offered?: boolean | undefined;
}

const policyOf = (
  { to, fence, first = [], after = [], concurrency }: FailoverOptions, name: OptionName,
): HostFailoverPolicy => ({
  targets: to?.map(readHostName) ?? null, first: first.map(readVmName), fenceProof: fence ?? null,
  after: after.map(({ vm, needs }) => ({ vm: readVmName(vm), needs: readVmName(needs) })),
  concurrency: readCount({
    text: String(concurrency ?? defaultHostFailoverPolicy.concurrency),
    option: name('concurrency'), min: 1, max: limits.failoverConcurrencyMax,
  }),
});

/** Rejects unknown names, which the workflow would ignore (VMs) or treat as full (hosts). */
async function checkNames(context: ClientContext, policy: HostFailoverPolicy): Promise<void> {
  const { first, after, targets } = policy;
  const named = [...first, ...after.flatMap(({ vm, needs }) => [vm, needs])];
  if (named.length === 0 && targets === null) return;
  const ledger = await context.backend.ledger();
  const [vms, hosts] = await Promise.all([ledger.listVms(), ledger.listHosts()]);
  const unknownVm = named.find((name) => !vms.some(({ vm }) => vm === name));
  if (unknownVm !== undefined) throw new CodedError('vm/unknown', unknownVm);
  const unknownHost = targets?.find((name) => !hosts.some(({ facts }) => facts.name === name));
  if (unknownHost !== undefined) throw new CodedError('host/unknown', unknownHost);
}

/** `joined` is true if a failover was already running; it keeps its own options. */
export async function startFailover(
  context: ClientContext, of: OfHost | OfSite, options: FailoverOptions,
): Promise<{ readonly joined: boolean; readonly workflowId: string }> {
  const policy = policyOf(options, context.optionName);
  await checkNames(context, policy);
  const workflows = await context.backend.workflows();
  const offeredOnly = options.offered === true;
  const { joined } = await workflows.startFailover('host' in of ? { version: 1, ...of, policy }
    : { version: 1, ...of, offeredOnly, policy: { ...policy, fenceProof: null } });
  return { joined, workflowId: failoverId(of) };
}
