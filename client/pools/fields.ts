/** The settings of a pool as fields, and the rules that span several of them. */
import { z } from 'zod';
import { projectName } from '../../contracts/api/access.ts';
import { templateName } from '../../contracts/api/project.ts';
import { dnsNamesField } from '../../contracts/dns/names.ts';
import { CodedError } from '../../contracts/failures.ts';
import { nameField } from '../../contracts/input/fields.ts';
import { ipAddress } from '../../contracts/input/vm-request.ts';
import { addressRangeField, slotCountOf } from '../../contracts/pools/addresses.ts';
import { poolLimits, type PoolSettings } from '../../contracts/pools/pool.ts';
import { parseDurationMs } from '../../contracts/units.ts';
import { field, required, withDefault } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { intervalText, listOf, type Duration } from '../parse.ts';

export const poolNameField = nameField(poolLimits.nameLengthMax, 'web');
export const poolName = required({ ...kinds.checked(poolNameField), json: null });

/** Read as text in its largest unit, so that equal times compare equal. */
function time(least: string, most: string, help: string) {
  const { json, read, flag } = kinds.duration(help);
  return field(json, (input: Duration, option, context) => {
    const ms = read(input, option, context);
    if (ms < parseDurationMs(least, 's') || ms > parseDurationMs(most, 's')) {
      throw new CodedError('input/invalid', `${option} takes a time from "${least}" to "${most}"`);
    }
    return ms === 0 ? '0s' : intervalText(ms);
  }, flag);
}

export const changeableFields = {
  template: kinds.checked(templateName, { argument: 'name', help: 'the template of its members' }),
  min: kinds.count(0, poolLimits.sizeMax, 'the fewest members'),
  max: kinds.count(0, poolLimits.sizeMax, 'the most members; an update adds one for a while'),
  cpu: kinds.percent(1, 90, { help: 'the mean CPU use to aim for, e.g. 60%' }),
  query: kinds.checked(z.string().min(1).max(10_000),
    { argument: 'promql', help: 'in place of CPU use: a query for the load of the whole pool' }),
  perMember: kinds.checked(z.number('a number above 0, e.g. 200').positive(),
    { argument: 'number', help: 'how much of that load one member should take', parse: Number }),
  addresses: kinds.checked(addressRangeField,
    { argument: 'range', help: 'for its members, e.g. 192.0.2.10-192.0.2.29/24; else DHCP' }),
  gateway: kinds.checked(ipAddress, { argument: 'address', help: 'the router of that subnet' }),
  names: kinds.checked(dnsNamesField,
    { argument: 'names', help: 'DNS names that lead to the members that serve', parse: listOf }),
  warmUp: time('0s', '1d', 'how long a new member serves before it is measured and trusted'),
  drain: time('0s', '1d', 'how long a member runs on after its address has expired from DNS'),
  shrinkAfter: time('0s', '7d', 'how long the load must stay low before the pool shrinks'),
  every: time('1s', '5min', 'the time between two checks of the pool'),
};

export const settingFields = {
  ...changeableFields, template: required(changeableFields.template),
  min: required(changeableFields.min), max: required(changeableFields.max),
  project: kinds.checked(projectName, { argument: 'name', help: 'the project of its members' }),
  warmUp: withDefault(changeableFields.warmUp, '1min'),
  drain: withDefault(changeableFields.drain, '30s'),
  shrinkAfter: withDefault(changeableFields.shrinkAfter, '30min'),
  every: withDefault(changeableFields.every, '30s'),
};

/** Each message names the setting at fault first, by which `apply` finds its line. */
export function checkSettings(
  { min, max, cpu, query, perMember, addresses, gateway, names = [] }: PoolSettings,
): void {
  const { namedSizeMax } = poolLimits;
  const rules: readonly [isBroken: boolean, problem: string][] = [
    [min > max, `min ${min} is above max ${max}`],
    [cpu !== undefined && query !== undefined, 'a pool follows either cpu or a query'],
    [(query === undefined) !== (perMember === undefined),
      'query and perMember (--per-member) need each other'],
    [min < max && (cpu ?? query) === undefined,
      'max is above min, so the pool needs a load to follow: give it cpu or a query'],
    [min === 0 && max > 0 && cpu !== undefined,
      'min 0 needs a query, because an empty pool uses no CPU and would never grow'],
    [slotCountOf(addresses) <= max, `the range has ${slotCountOf(addresses)} addresses, but ${
      max} members and an update need ${max + 1}`],
    [addresses === undefined && gateway !== undefined, 'a gateway needs addresses for the members'],
    [addresses === undefined && names.length > 0, 'DNS names need addresses for the members'],
    [names.length > 0 && max > namedSizeMax, `max is at most ${namedSizeMax} with DNS names`],
  ];
  const [, problem] = rules.find(([isBroken]) => isBroken) ?? [];
  if (problem !== undefined) throw new CodedError('input/invalid', problem);
}
