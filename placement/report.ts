/** From the ledger's entries to a rebalancing's request, and from its moves to the whole plan. */
import type { GossipView } from '../contracts/gossip-view.ts';
import type { HostView, VmEntry } from '../contracts/ownership.ts';
import type {
  RebalanceMove, RebalancePlan, RebalanceSettings,
} from '../contracts/placement/rebalance.ts';
import { brokenRule } from './constraints.ts';
import { hintedVm, placementHosts, placementVm } from './fleet.ts';
import { placeVms } from './place.ts';
import { afterMove, imbalanceOf, takesPart } from './rebalance.ts';
import type { RebalanceRequest } from './rebalance.ts';

export interface Snapshot extends RebalanceSettings {
  readonly hosts: readonly HostView[];
  readonly entries: readonly VmEntry[];
  readonly views: readonly GossipView[];
  readonly nowMs: number;
}

const isSettled = ({ phase, owner, cloudMove }: VmEntry): boolean =>
  phase === 'owned' && owner !== null && cloudMove === undefined;

/** A failed migration counts too, so that a schedule does not repeat it at every firing. */
const isCoolingDown = (entry: VmEntry, { nowMs, cooldownMs }: Snapshot): boolean =>
  (entry.migration ?? entry.lastCloudMove ?? entry.previous) !== null
  && nowMs - entry.changedAtMs < cooldownMs;

export function rebalanceRequest(snapshot: Snapshot): RebalanceRequest {
  const { hosts, entries, views, nowMs, policy = 'balanced', limit } = snapshot;
  return {
    hosts: placementHosts(hosts, entries, views), moveCountMax: limit,
    vms: entries.filter((entry) =>
      isSettled(entry) && entry.desired === 'running' && !isCoolingDown(entry, snapshot))
      .map((entry) => ({ policy, ...hintedVm(entry, nowMs) })),
  };
}

export function rebalancePlan(
  snapshot: Snapshot, request: RebalanceRequest, moves: readonly RebalanceMove[],
): RebalancePlan {
  const hosts = moves.reduce((all, { vm, target }) =>
    afterMove(all, request.vms.find((one) => one.vm === vm)!, target), request.hosts);
  const settled = snapshot.entries.filter(isSettled);
  const burst = snapshot.entries.filter(({ cloud, cloudMove, spec }) =>
    cloud !== undefined && cloudMove === undefined && spec.placement?.burst !== undefined);
  return {
    moves, imbalanceBefore: imbalanceOf(request.hosts.filter(takesPart)),
    imbalanceAfter: imbalanceOf(hosts.filter(takesPart)),
    returns: placeVms({ vms: burst.map(placementVm), hosts, targets: null }).moves
      .map((move) => ({ ...move, source: burst.find(({ vm }) => vm === move.vm)!.cloud!.cloud })),
    violations: settled.filter(({ spec }) => spec.placement?.rules).flatMap((entry) => {
      const owner = moves.find(({ vm }) => vm === entry.vm)?.target ?? entry.owner;
      const rule = brokenRule(placementVm({ ...entry, owner }), hosts);
      return rule === null ? [] : [{ vm: entry.vm, rule }];
    }),
    coolingDown: settled.filter((entry) => isCoolingDown(entry, snapshot)).map(({ vm }) => vm),
  };
}
