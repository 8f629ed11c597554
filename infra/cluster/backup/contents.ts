/** The files of a control machine that a backup holds. */
import { readdirSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { modelsFolder } from '../../../client/forecast/models-folder.ts';
import { followedMark } from '../../../lib/database/follower.ts';
import { readInputFile, withAbsolutePaths } from '../../../lib/input-file.ts';
import { configPath } from '../machine.ts';
import type { Layout } from '../machine.ts';
import type { Member } from './archive.ts';
import { clusterKeyName } from './cluster-key.ts';
import { configuredPath } from './settings.ts';

/** Also ends a loop of links. */
const depthMax = 8;
/** Locks, and files that are being written. */
const transient = /^lock(\.\d+\..*)?$|\.lock$|\.[0-9a-f]{12}\.new$/;
/** What belongs to the present control machines and their database. A restore makes new ones. */
const replacedByRestore = [
  /\.bundle$/, /^etc\/database(\/|(-secrets)?\.json$)/,
  /^etc\/.+\/database-access\.json$/,
  // The list's main copy tells a restore which machines to dismiss.
  /(?<!^etc)\/control-machines\.json$/,
];
/** Configuration files that may name a policy, a secret or a certificate anywhere. */
export const referringConfigs = ['api', 'api-operator', 'control'] as const;

export const isWithin = (path: string, dir: string): boolean => `${path}/`.startsWith(`${dir}/`);

/** The directories to save, by their names in the archive. */
export function originsOf(layout: Layout): Record<string, string> {
  const clouds = configuredPath(layout, 'operator', 'cloudDir');
  return {
    etc: layout.etc,
    authority: configuredPath(layout, 'authority', 'dir') ?? layout.state('authority'),
    api: configuredPath(layout, 'api', 'stateDir') ?? layout.state('api'),
    drills: configuredPath(layout, 'control', 'drillReportDir')
      ?? join(layout.state('control'), 'drills'),
    models: modelsFolder(process.env),
    ...clouds === null || isWithin(clouds, layout.etc) ? {} : { clouds },
  };
}

/** Links are followed. An audit log's checkpoint comes first, so the log never ends before it. */
export function filesBelow(path: string, name: string, depth = 0): Member[] {
  const found = depth > depthMax ? undefined : statSync(path, { throwIfNoEntry: false });
  if (found?.isDirectory() !== true) return found?.isFile() ? [{ name, path }] : [];
  return readdirSync(path).filter((one) => !transient.test(one))
    .toSorted((a, b) => Number(b === 'checkpoint') - Number(a === 'checkpoint') || (a < b ? -1 : 1))
    .flatMap((one) => filesBelow(join(path, one), `${name}/${one}`, depth + 1));
}

/** The values of all keys that end in `Path`. */
function pathsIn(value: unknown, key = ''): string[] {
  if (typeof value === 'string') return key.endsWith('Path') ? [value] : [];
  return typeof value === 'object' && value !== null
    ? Object.entries(value).flatMap(([name, one]) => pathsIn(one, name)) : [];
}

export const namedPaths = (config: unknown, folder: string): string[] =>
  [...new Set(pathsIn(withAbsolutePaths(config, folder)))];

function filesOutside(layout: Layout, origins: readonly string[]): Member[] {
  const named = referringConfigs.map((name) => configPath(layout, name))
    .filter((file) => statSync(file, { throwIfNoEntry: false }) !== undefined)
    .flatMap((file) => namedPaths(readInputFile(file), dirname(file)));
  return [...new Set(named)].filter((path) => !origins.some((dir) => isWithin(path, dir))
    && statSync(path, { throwIfNoEntry: false })?.isFile())
    .map((path) => ({ name: `outside${path}`, path }));
}

export const membersOf = (layout: Layout, origins: Record<string, string>): Member[] => [
  ...Object.entries(origins).flatMap(([name, path]) => filesBelow(path, name))
    .filter(({ name }) => name !== `etc/${clusterKeyName}` && !name.endsWith(`/${followedMark}`)
      && !replacedByRestore.some((pattern) => pattern.test(name))),
  ...filesOutside(layout, Object.values(origins)),
];
