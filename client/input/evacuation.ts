/** The fields of an evacuation. Those of a migration apply to each of its migrations. */
import * as json from '../../contracts/api/requests.ts';
import { defaultEvacuationPolicy } from '../../contracts/evacuation.ts';
import type { EvacuationPolicy, MigrationWindow } from '../../contracts/evacuation.ts';
import { limits } from '../../contracts/limits.ts';
import { invalid, readHostName, readVmName } from '../parse.ts';
import { field, notNull, onlyGiven, type Values } from './field.ts';
import * as kinds from './kinds.ts';
import { policyFields, policyOf } from './migration.ts';

/** Parses "22:00-06:00", hours of the day in UTC. */
function readWindow(text: string, option: string): MigrationWindow {
  const match = /^(\d{2}):(\d{2})-(\d{2}):(\d{2})$/.exec(text);
  const [fromHour = 24, fromMinute = 60, untilHour = 24, untilMinute = 60] =
    (match ?? []).slice(1).map(Number);
  if (Math.max(fromHour, untilHour) > 23 || Math.max(fromMinute, untilMinute) > 59) {
    throw invalid(text, `${option} takes hours of the day in UTC, like 22:00-06:00`);
  }
  return { fromMinute: fromHour * 60 + fromMinute, untilMinute: untilHour * 60 + untilMinute };
}

/** These can change while an evacuation runs. */
export const evacuationLimits = {
  bandwidth: kinds.bandwidth('all migrations together'),
  concurrency: kinds.count(1, limits.evacuationConcurrencyMax, 'concurrent migrations, '
    + `1 to ${limits.evacuationConcurrencyMax}; default: ${defaultEvacuationPolicy.concurrency}`),
};

export const evacuationFields = {
  ...policyFields,
  to: notNull(kinds.names(readHostName, 'hosts', 'target hosts; default: all that accept VMs')),
  ...evacuationLimits,
  order: kinds.choice(['large-first', 'small-first', 'name'],
    { argument: 'order', help: 'which VMs migrate first; default: large-first' }),
  first: kinds.names(readVmName, 'vms', 'VMs to migrate before all others'),
  window: field(json.text, readWindow,
    { argument: 'hours', help: 'start migrations only in these hours (UTC), e.g. 22:00-06:00' }),
};

export const evacuationPolicyOf = (
  { to, concurrency, bandwidth, order, first, window, ...each }: Values<typeof evacuationFields>,
  cordon: boolean,
): EvacuationPolicy => ({
  ...defaultEvacuationPolicy, cordon, move: policyOf(each),
  ...onlyGiven(
    { targets: to, concurrency, bandwidthBytesPerSecond: bandwidth, order, first, window }),
});
