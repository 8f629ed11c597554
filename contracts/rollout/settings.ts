/**
 * Host settings: desired state that the ledger stores for each host and returns with every
 * heartbeat. A host that was away therefore catches up by itself. No ownership rule reads them.
 */
import { z } from 'zod';

export type HostSettings = Readonly<Record<string, string>>;
/** Keys with their values; null stands for an absent key. */
export type SettingsPatch = Readonly<Record<string, string | null>>;

/** Bounds the reply to a heartbeat. */
export const settingCountMax = 128;

const key = z.string().regex(/^[a-z][a-z0-9.-]{0,63}$/);
const value = z.string().max(1_024);
export const hostSettings = z.record(key, value);
export const settingsPatch = z.record(key, value.nullable());

/** In `HostFacts.features` of a runner that applies settings. */
export const settingsFeature = 'settings';

export const patchedSettings = (settings: HostSettings, patch: SettingsPatch): HostSettings =>
  Object.fromEntries(Object.entries({ ...settings, ...patch })
    .filter((entry): entry is [string, string] => entry[1] !== null));

/** The current value of each key of `patch`: the patch that undoes it. */
export const inversePatch = (settings: HostSettings, patch: SettingsPatch): SettingsPatch =>
  Object.fromEntries(Object.keys(patch).map(
    (name) => [name, Object.hasOwn(settings, name) ? settings[name] ?? null : null]));

export const hasSettings = (settings: HostSettings, wanted: SettingsPatch): boolean =>
  Object.entries(inversePatch(settings, wanted)).every(([name, found]) => found === wanted[name]);
