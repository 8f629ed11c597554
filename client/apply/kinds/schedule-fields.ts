/** Turns the input of a scheduled workflow back into the fields of the operation that made it. */
import { defaultEvacuationPolicy, type EvacuationPolicy } from '../../../contracts/evacuation.ts';
import { defaultPolicy } from '../../../contracts/migration.ts';
import type { MigrateVmInput, MigrationPolicy } from '../../../contracts/migration.ts';
import { anyHost } from '../../../contracts/placement/advice.ts';
import { rebalanceDefaults } from '../../../contracts/placement/rebalance.ts';
import { sizeText } from '../../../contracts/units.ts';
import { intervalText, listOf } from '../../parse.ts';
import type { ScheduledAction } from '../../scheduled-actions.ts';
import { withTimeUnits, type Group } from '../values.ts';

const rateText = (rate: number): string => (rate === 0 ? 'none'
  : rate % 1e6 === 0 ? `${rate / 1e6}MB/s` : `${sizeText(rate)}/s`);
const hourText = (minute: number): string => new Date(minute * 60_000).toISOString().slice(11, 16);

function ofPolicy(given: unknown): Group {
  const policy = { ...defaultPolicy, ...given as MigrationPolicy | undefined };
  const { postCopy, engine, exactness, transport, rdma = false, acceptLoss = false } = policy;
  return {
    downtimeBudget: intervalText(policy.downtimeBudgetMs),
    deadline: intervalText(policy.deadlineMs),
    bandwidth: rateText(policy.bandwidthBytesPerSecond), lanes: policy.laneCount,
    mode: policy.pathMode, share: policy.sharePercent, throttle: policy.throttlePercentMax,
    postCopy, engine, exactness, transport, rdma, acceptLoss,
  };
}

function ofMigration({ vm, target = anyHost, far, policy, cloud }: Partial<MigrateVmInput>): Group {
  const { guest, ...options } = { ...cloud };
  return {
    vm, ...far ? { to: `${far.site}/${target}`, at: `${far.address}:${far.port}` }
      : { to: target === anyHost ? undefined : target },
    ...ofPolicy(policy), ...options,
    prepareGuest: guest === 'prepare', trustGuest: guest === 'trust',
  };
}

function ofEvacuation({ host, policy }: Group): Group {
  const { move, cordon, targets, concurrency, bandwidthBytesPerSecond, order, first, window } =
    { ...defaultEvacuationPolicy, ...policy as EvacuationPolicy | undefined };
  return {
    host, cordon, to: targets ?? undefined, concurrency, order, first, ...ofPolicy(move),
    bandwidth: rateText(bandwidthBytesPerSecond),
    window: window ? `${hourText(window.fromMinute)}-${hourText(window.untilMinute)}` : undefined,
  };
}

function ofRebalance({ move, policy, ...settings }: Group): Group {
  const { limit, cooldownMs } = { ...rebalanceDefaults, ...settings };
  return { limit, cooldown: intervalText(cooldownMs), policy, ...ofPolicy(move) };
}

/** It keeps the spelling of the command line, where lists and numbers are text. */
const ofRollout = (input: Group): Group => Object.fromEntries(
  Object.entries(input).map(([key, value]) => [key, typeof value !== 'string' ? value
    : key === 'hosts' ? listOf(value) : key === 'waves' ? listOf(value).map(Number)
      : ['roundTrips', 'bytesFactor', 'promqlMax'].includes(key) ? Number(value) : value]));

/** The other actions store their fields as they are. */
const inverses: Partial<Record<ScheduledAction, (input: Group) => Group>> =
  { migrate: ofMigration, evacuate: ofEvacuation, rebalance: ofRebalance, rollout: ofRollout };

/** With the defaults. */
export const fieldsOfInput = (action: ScheduledAction, input: Group): Group =>
  withTimeUnits(inverses[action]?.(input) ?? input);
