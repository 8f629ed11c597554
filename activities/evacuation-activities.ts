/**
 * Evacuation activities of the control worker: inventory, cordon and commands to migrations. The
 * workflow decides the placement.
 */
import { CodedError, readFailure } from '../contracts/failures.ts';
import type { EvacuationActivities, InventoryVm } from '../contracts/evacuation.ts';
import type { GossipView } from '../contracts/gossip-view.ts';
import type { HostName, MigrationId } from '../contracts/identity.ts';
import type { SessionCommand } from '../contracts/migration.ts';
import type { HostView, Ledger, VmEntry } from '../contracts/ownership.ts';
import { hostKey } from '../contracts/vm-index/query.ts';
import { readFleetAround } from '../placement/fleet-reads.ts';
import { asOffline, hintedVm, placementHosts } from '../placement/fleet.ts';
import { hasAbandonedMove } from './ledger-steps.ts';

export interface EvacuationDependencies {
  readonly ledger: Ledger;
  /** Sends a command to a migration's workflow; throws if it is refused. */
  readonly commandMigration: (migration: MigrationId, command: SessionCommand) => Promise<void>;
  /** Gossip views of some of these hosts. Optional data, so it never fails. */
  readonly hearHosts: (hosts: readonly HostView[]) => Promise<readonly GossipView[]>;
  readonly isWorkflowRunning: (workflowId: string) => Promise<boolean>;
}

const isOwnedBy = (host: HostName) =>
  (entry: VmEntry): entry is VmEntry & { readonly owner: HostName } =>
    entry.owner === host && entry.phase !== 'absent';

export function evacuationSteps(
  { ledger, commandMigration, hearHosts, isWorkflowRunning }: EvacuationDependencies,
): EvacuationActivities {
  const openMigration = async (entry: VmEntry): Promise<MigrationId | null> => {
    if (entry.phase !== 'owned') return entry.migration;
    // Nothing would end the wait for an abandoned cloud move, but a new migration undoes it.
    if (await hasAbandonedMove(entry, isWorkflowRunning)) return null;
    return entry.cloudMove?.migration ?? null;
  };
  const surveyed = async (entry: VmEntry): Promise<InventoryVm> => ({
    ...hintedVm(entry, Date.now()), desired: entry.desired, migration: await openMigration(entry),
  });
  return {
    cordonHost: async ({ host }) => {
      const [verdict] = await ledger.propose([{ kind: 'cordon-host', host, cordoned: true }]);
      if (verdict === undefined) throw new CodedError('ownership/unreachable', `cordon ${host}`);
      if (!verdict.accepted) throw new CodedError(verdict.code, verdict.reason);
    },
    surveyHost: async ({ host, mayBeOffline }) => {
      const { hosts, entries } = await readFleetAround(ledger, [hostKey(host)]);
      if (!hosts.some(({ facts }) => facts.name === host)) {
        throw new CodedError('host/unknown', host);
      }
      const vms = await Promise.all(entries.filter(isOwnedBy(host)).map(surveyed));
      return {
        vms: vms.map((vm) => (mayBeOffline && vm.desired === 'stopped' ? asOffline(vm) : vm)),
        hosts: placementHosts(hosts, entries, await hearHosts(hosts)),
      };
    },
    commandMove: async ({ migration, command }) => {
      try {
        await commandMigration(migration, command);
        return true;
      } catch (error) {
        const refusal = readFailure(error);
        if (refusal === null || refusal.code === 'temporal/unreachable') throw error;
        return refusal;
      }
    },
  };
}
