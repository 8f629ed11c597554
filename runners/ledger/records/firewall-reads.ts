/** Answers a request for the resolved firewalls of VMs. */
import { hash } from 'node:crypto';
import { CodedError } from '../../../contracts/failures.ts';
import { resolveFirewall } from '../../../contracts/firewall/resolve.ts';
import type { FirewallAnswer, FirewallQuery } from '../../../contracts/firewall/rules.ts';
import type { Identity, VmName } from '../../../contracts/identity.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import { hostsOf } from '../../../contracts/vm-index/entry-keys.ts';
import { visibleEntry } from '../../ownership/decision.ts';
import { firewallSettingsOf } from '../../ownership/firewall/events.ts';
import type { LedgerState } from '../../ownership/state.ts';

/** Every host asks every 2 s, and nearly always has the current rules. */
const caches = new WeakMap<LedgerState, { revision: string; digests: Map<string, string> }>();

/** The digests that are known for this state, by `keyOf`. */
function digestsOf(state: LedgerState): Map<string, string> {
  const { specRevision, records } = state;
  const revision = [specRevision, records.totals('rule-set').digest,
    records.totals('project-network').digest].join();
  if (caches.get(state)?.revision !== revision) caches.set(state, { revision, digests: new Map() });
  return caches.get(state)!.digests;
}

/** VMs with the same key have the same rules. */
const keyOf = ({ project, firewall }: VmSpec): string =>
  JSON.stringify([project, firewall?.ruleSets]);

/**
 * Returns those that the caller does not have yet, as JSON in pieces, because a label may stand for
 * more addresses than a frame holds. A host learns only those of its own VMs.
 */
export function firewallsFor(
  { role, name }: Identity, state: LedgerState, queries: readonly FirewallQuery[],
): readonly string[] {
  if (role !== 'host' && role !== 'operator') {
    throw new CodedError('ownership/role', `firewalls are not for ${role}/${name}`);
  }
  const [settings, digests] = [firewallSettingsOf(state), digestsOf(state)];
  const answers = queries.flatMap(({ vm, known }): FirewallAnswer[] => {
    const entry = visibleEntry(state.vm(vm as VmName));
    if (entry === null || state.history.isHeld(entry.vm)
      || (role === 'host' && !hostsOf(entry).includes(name))) return [];
    const key = keyOf(entry.spec);
    if (digests.get(key) === known) return [];
    const firewall = resolveFirewall(entry.spec, settings);
    const digest = hash('sha256', JSON.stringify(firewall));
    digests.set(key, digest);
    return digest === known ? [] : [{ vm, digest, firewall }];
  });
  return JSON.stringify(answers).match(/.{1,32000}/g) ?? [];
}
