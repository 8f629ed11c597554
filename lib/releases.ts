/** Releases of NovaCron that are installed side by side, each in `DIRECTORY/novacron-VERSION`. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

export const releasesDirectory = '/opt';

export const isRelease = (text: string): boolean => /^\d+\.\d+\.\d+$/.test(text);

export const compareReleases = (a: string, b: string): number =>
  a.localeCompare(b, 'en', { numeric: true });

export const homeOf = (version: string, directory = releasesDirectory): string =>
  join(directory, `novacron-${version}`);

/** The path of a module in an installed package or checkout, given without its extension. */
export const moduleIn = (home: string, stem: string): string | undefined =>
  ['js', 'ts'].map((extension) => join(home, `${stem}.${extension}`)).find(existsSync);

/** The program and script that run a module of a version; null if that is not installed. */
export function commandOf(
  version: string, stem: string, directory = releasesDirectory,
): readonly [string, string] | null {
  const home = homeOf(version, directory);
  const [main, manifest] = [moduleIn(home, stem), join(home, 'package.json')];
  if (main === undefined || !existsSync(manifest)) return null;
  // Not parsed, because a damaged file must not keep the caller from starting.
  const [, found] = /"version":\s*"([^"]*)"/.exec(readFileSync(manifest, 'utf8')) ?? [];
  if (found !== version) return null;
  const node = join(home, 'node_modules/.bin/node');
  return [existsSync(node) ? node : process.execPath, main];
}

/**
 * The `buildId` of a control worker's file, if an operator chose it. `init` of 0.2.0 wrote its own
 * version there, which stays in the file because that release cannot start without it.
 */
export function chosenBuildId(configPath: string, buildId: string | undefined): string | null {
  const isFromInit = buildId === '0.2.0' && existsSync(join(dirname(configPath), 'machine.json'));
  return isFromInit ? null : buildId ?? null;
}
