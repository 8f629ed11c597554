/** The fields of a rebalancing. Those of a migration apply to each of its migrations. */
import { rebalanceDefaults, rebalanceLimitMax } from '../../contracts/placement/rebalance.ts';
import type { RebalanceSettings } from '../../contracts/placement/rebalance.ts';
import { placementPolicies, type PlacementPolicy } from '../../contracts/placement/rules.ts';
import { onlyGiven, type Optional, type Values } from './field.ts';
import * as kinds from './kinds.ts';
import { policyFields } from './migration.ts';

export const placementPolicy = (help: string): Optional<PlacementPolicy> =>
  kinds.choice(placementPolicies, { argument: 'name', help });

export const rebalanceFields = {
  ...policyFields,
  bandwidth: kinds.bandwidth('each migration'),
  limit: kinds.count(1, rebalanceLimitMax, 'maximum number of migrations; default: 20'),
  cooldown: kinds.duration('how long a VM stays after a migration; default: 30min'),
  policy: placementPolicy('policy for the VMs that name none; default: balanced'),
};

export const rebalanceSettingsOf = (
  { limit, cooldown, policy }: Values<typeof rebalanceFields>,
): RebalanceSettings =>
  ({ ...rebalanceDefaults, ...onlyGiven({ limit, cooldownMs: cooldown, policy }) });
