/**
 * Labels and placement rules in the ledger. Requests choose their hosts independently, so only the
 * ledger's order can keep a hard rule. The check only adds refusals, so the model is unchanged.
 */
import { isCloudName } from '../../contracts/cloud/places.ts';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import { labelCountMax } from '../../contracts/placement/rules.ts';
import { patchedSettings } from '../../contracts/rollout/settings.ts';
import { peerKeys } from '../../contracts/vm-index/query.ts';
import { cloudBreach, constraintsOf, hardBreach } from '../../placement/constraints.ts';
import { placementHosts, placementVm } from '../../placement/fleet.ts';
import type { Circumstances, Decision } from './decision.ts';
import { changedRecord, decided, refused, repeated, visibleEntry, wrongRole } from './decision.ts';
import { canonicalJson } from './signing.ts';
import type { LedgerView } from './state.ts';

const unlessEmpty = <T extends object>(value: T): T | undefined =>
  (Object.keys(value).length === 0 ? undefined : value);

/** Changes a VM's labels and rules, even if its host breaks them: a rebalance mends that. */
export function decideLabelVm(
  view: LedgerView, event: Extract<LedgerEvent, { readonly kind: 'label-vm' }>,
  circumstances: Circumstances,
): Decision {
  const { proposer } = circumstances;
  const record = view.vm(event.vm);
  if (proposer.role !== 'operator' && proposer.role !== 'control') {
    return wrongRole(record, proposer, event, 'control or an operator');
  }
  if (record === undefined || visibleEntry(record) === null) {
    return refused(record, 'vm/unknown', event.vm);
  }
  const { labels: oldLabels = {}, placement: oldPlacement = {}, ...rest } = record.entry.spec;
  const labels = unlessEmpty(patchedSettings(oldLabels, event.labels ?? {}));
  const placement = unlessEmpty(event.placement ?? oldPlacement);
  if (Object.keys(labels ?? {}).length > labelCountMax) {
    return refused(record, 'input/invalid', `a VM has at most ${labelCountMax} labels`);
  }
  const spec = { ...rest, ...(labels && { labels }), ...(placement && { placement }) };
  if (canonicalJson(spec) === canonicalJson(record.entry.spec)) return repeated(view, record);
  return decided(view, record, {
    vm: changedRecord({ ...circumstances, view, record, event }, { spec }) });
}

/** A recovery is missing here: its seal is final, so its host is checked when it is chosen. */
function targetOf(event: LedgerEvent): string | null {
  if (event.kind === 'create') return event.host;
  if (event.kind === 'failover' || event.kind === 'cloud-open') return event.to;
  // The ledger of the target site checks a migration to that site.
  return event.kind === 'prepare' && event.far === undefined ? event.target : null;
}

/** Returns the refusal of an otherwise accepted event that would break a hard rule, or null. */
export function refusedByRules(
  view: LedgerView, event: LedgerEvent, { change }: Decision,
): Decision | null {
  const target = targetOf(event);
  if (target === null || !change?.vm) return null;
  const { vm: name, spec } = change.vm.entry;
  const record = view.vm(name);
  const vm = placementVm({ spec, owner: visibleEntry(record)?.owner ?? null });
  const refuse = (breach: string | null): Decision | null => (breach === null ? null
    : refused(record, 'preflight/rule', `${name} on ${target} would break ${breach}`));
  if (isCloudName(target)) return refuse(cloudBreach(vm, target));
  const { lookup } = view;
  const peers = lookup.select(peerKeys(spec));
  const hasRules = vm.rules !== undefined || peers.some((one) => one.spec.placement?.rules)
    || view.activeHosts().some((host) => lookup.loadOf(host).spare.count > 0);
  if (!hasRules || target === vm.host) return null;
  const hosts = placementHosts(view.activeHosts().map((host) => ({
    ...host, load: lookup.loadOf(host),
    silentForMs: event.kind === 'failover' && host.facts.name === vm.host ? Infinity : 0,
  })), peers);
  const host = hosts.find((one) => one.host === target);
  return refuse(host === undefined ? null : hardBreach(constraintsOf(vm, hosts), host));
}
