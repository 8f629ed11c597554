/** The labels of hosts and VMs, and the placement rules of VMs. */
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { nameKey } from '../../contracts/vm-index/query.ts';
import type { HostName, VmName } from '../../contracts/identity.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { rethrowOutdatedLedger } from '../../contracts/outdated-ledger.ts';
import {
  hostLabelPrefix, hostLabels, labelKey, labelValue, placementField, type Labels, type VmPlacement,
} from '../../contracts/placement/rules.ts';
import { brokenRule } from '../../placement/constraints.ts';
import { readFleetAround } from '../../placement/fleet-reads.ts';
import { numberLabel, numericLabels, placementHosts, placementVm } from '../../placement/fleet.ts';
import type { ClientContext } from '../context.ts';
import { findHost } from '../hosts.ts';
import { proposeOne } from '../ledger/propose-one.ts';
import { invalid } from '../parse.ts';

/** Labels to set; null removes one. */
export type LabelChanges = Readonly<Record<string, string | null>>;

export interface VmRules {
  readonly labels: Labels;
  readonly placement: VmPlacement;
  /** A hard rule that the VM breaks on its present host. */
  readonly violation: string | null;
}

const readLabels = (value: LabelChanges): LabelChanges => checkInput({
  schema: z.record(labelKey, labelValue.nullable(), { error: ({ code }) =>
    (code === 'invalid_key' ? "a key of 1 to 57 of a-z, 0-9, '.' and '-'" : undefined) }),
  value, source: 'labels' });

/** Returns the host's labels afterwards. */
export async function changeHostLabels(
  context: ClientContext, host: HostName, given: LabelChanges,
): Promise<Labels> {
  const changes = Object.entries(readLabels(given));
  for (const [key, value] of changes) {
    if (value === null || !numericLabels.includes(key)) continue;
    if (numberLabel({ [key]: value }, key) === null) throw invalid(value, `${key} is a number`);
  }
  const set = Object.fromEntries(changes.map(([key, value]) => [hostLabelPrefix + key, value]));
  if (changes.length > 0) {
    await proposeOne(context, { kind: 'configure-host', host, set })
      .catch(rethrowOutdatedLedger('labels'));
  }
  return hostLabels(findHost(host, await (await context.backend.ledger()).listHosts()).settings);
}

export async function changeVmRules(
  context: ClientContext, vm: VmName, changes: LabelChanges, placement?: VmPlacement,
): Promise<VmRules> {
  if (Object.keys(changes).length > 0 || placement !== undefined) {
    await proposeOne(context, {
      kind: 'label-vm', vm, labels: readLabels(changes), ...(placement && {
        placement: checkInput({ schema: placementField, value: placement, source: 'placement' }) }),
    }).catch(rethrowOutdatedLedger('labels'));
  }
  const ledger = await context.backend.ledger();
  const { hosts, entries } = await readFleetAround(ledger, [nameKey(vm)]);
  const entry = entries.find((one) => one.vm === vm);
  if (entry === undefined) throw new CodedError('vm/unknown', vm);
  return {
    labels: entry.spec.labels ?? {}, placement: entry.spec.placement ?? {},
    violation: brokenRule(placementVm(entry), placementHosts(hosts, entries)),
  };
}
