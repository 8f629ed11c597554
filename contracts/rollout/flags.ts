/**
 * Feature flags. Each turns off optimisations of the data plane, which costs time or bytes and
 * never correctness: no flag reaches ownership or consensus. A flag is a host setting.
 */
import type { HostSettings } from './settings.ts';

/** Values of `switchedOff` in host.json. Each is also a flag. */
export const switchNames = [
  'encoding', 'prefixes', 'packed-disks', 'short-lists', 'filler', 'bundles', 'quic',
  'stream-engine', 'renewable-disks', 'list-filler',
] as const;
export type Switch = typeof switchNames[number] | 'state-sync' | 'prediction';

export const killSwitch = 'kill-switch';
export type FlagName = Switch | 'transport' | 'compression' | 'placement' | typeof killSwitch;
export type FlagValue = 'on' | 'off';

/** What each flag controls. */
export const flagDescriptions: Readonly<Record<FlagName, string>> = {
  [killSwitch]: 'Plain migrations: overrides every flag but stream-engine with off',
  'transport': 'While off, overrides quic, bundles, filler and list-filler',
  'compression': 'While off, overrides encoding and packed-disks',
  'state-sync': 'Reuse of baselines, base images and page groups on the target',
  'placement': 'Placement policies; while off on any host, all VMs use balanced. Rules still hold',
  'prediction': 'Forecast models, and delays that a forecast advises; off leaves EWMA',
  'encoding': 'Compression and delta encoding',
  'prefixes': 'Codecs above zstd-3, and base images for disks',
  'packed-disks': 'Compression of disks',
  'renewable-disks': 'Reconnecting a broken disk lane',
  'bundles': 'Several TCP connections per lane',
  'short-lists': 'Truncated digests of what the target holds',
  'list-filler': 'Warming up a long path while those digests arrive',
  'filler': 'Warming up the device-state connection',
  'stream-engine': 'The fallback to the stream engine',
  'quic': 'QUIC',
};
export const flagNames = Object.keys(flagDescriptions) as [FlagName, ...FlagName[]];

const groups: Partial<Record<FlagName, readonly Switch[]>> = {
  transport: ['quic', 'bundles', 'filler', 'list-filler'],
  compression: ['encoding', 'packed-disks'],
  placement: [],
};

const flagPrefix = 'flag.';
export const flagKey = (flag: FlagName): string => `${flagPrefix}${flag}`;
export const defaultFlagValue = (flag: FlagName): FlagValue => (flag === killSwitch ? 'off' : 'on');

export function flagValue(settings: HostSettings, flag: FlagName): FlagValue {
  const value = settings[flagKey(flag)];
  return value === 'on' || value === 'off' ? value : defaultFlagValue(flag);
}

export const usesPolicies = (settings: HostSettings): boolean =>
  flagValue(settings, 'placement') === 'on' && flagValue(settings, killSwitch) === 'off';

/** The switches that these settings turn off. */
export function switchedOffBy(settings: HostSettings): readonly Switch[] {
  const isKilled = flagValue(settings, killSwitch) === 'on';
  return flagNames.filter((flag) => flag !== killSwitch)
    // Some VMs can only be migrated by the stream engine, so the kill switch leaves it alone.
    .filter((flag) => flagValue(settings, flag) === 'off' || (isKilled && flag !== 'stream-engine'))
    .flatMap((flag) => groups[flag] ?? [flag as Switch]);
}

/** The flags on which all hosts agree. A new host starts with them. */
export const commonFlags = ([first = {}, ...others]: readonly HostSettings[]): HostSettings =>
  Object.fromEntries(Object.entries(first).filter(([key, value]) =>
    key.startsWith(flagPrefix) && others.every((settings) => settings[key] === value)));
