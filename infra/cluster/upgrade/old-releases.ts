/** Bounds the Debian packages of earlier releases, each of which takes half a gigabyte. */
import { globSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { buildsInUse } from '../../../client/temporal/deployment.ts';
import { controlDeployment } from '../../../contracts/identity.ts';
import { version } from '../../../lib/installation.ts';
import { compareReleases, homeOf, isRelease } from '../../../lib/releases.ts';
import { run } from '../detect.ts';
import type { Machine } from '../machine.ts';
import { askTemporal } from './clients.ts';
import { rolloutChoices } from './runner.ts';

export interface OldRelease {
  readonly version: string;
  /** Empty if its package can be removed. */
  readonly keptFor: readonly string[];
}

/** Newest first. This includes a package whose removal was interrupted. */
async function earlierPackages(): Promise<string[]> {
  const listed = await run('dpkg-query', '--show', '--showformat=${Package} ${db:Status-Status}\n',
    'novacron-*').catch(() => '');
  return [...listed.matchAll(/^novacron-(\S+) (?!not-installed)/gm)].map(([, one = '']) => one)
    .filter((one) => isRelease(one) && compareReleases(one, version) < 0)
    .toSorted((a, b) => compareReleases(b, a));
}

/** A process may end, and a file vanish, at any time. */
function orEmpty(read: (path: string, encoding: 'utf8') => string, path: string): string {
  try {
    return read(path, 'utf8');
  } catch {
    return '';
  }
}

/** The units, or else the pids, of the processes that execute or name a file below `home`. */
export function processesUsing(home: string): string[] {
  const users = globSync('/proc/[0-9]*').filter((folder) => [
    orEmpty(readlinkSync, `${folder}/exe`), `${orEmpty(readlinkSync, `${folder}/cwd`)}/`,
    orEmpty(readFileSync, `${folder}/cmdline`), orEmpty(readFileSync, `${folder}/maps`),
  ].some((text) => text.includes(`${home}/`)));
  return [...new Set(users.map((folder) =>
    /\/(novacron-[^/\n]+)$/m.exec(orEmpty(readFileSync, `${folder}/cgroup`))?.[1]
    ?? `process ${folder.slice('/proc/'.length)}`))];
}

const filesNaming = ({ layout }: Machine, home: string): string[] => globSync([
  join(layout.etc, '*.json'), '/etc/systemd/system/novacron-*.service{,.d/*.conf}',
]).filter((path) => orEmpty(readFileSync, path).includes(`${home}/`));

/** Null if Temporal does not say. */
const releasesOfWorkflows = async (machine: Machine): Promise<string[] | null> =>
  (machine.founder === null ? []
    : askTemporal(machine, (client) => buildsInUse(client, controlDeployment))
      .then((builds) => builds.map(({ buildId }) => buildId), () => null));

/** The earlier releases on this machine, each with the reasons to keep it. */
export async function oldReleases(machine: Machine): Promise<OldRelease[]> {
  const packages = await earlierPackages();
  if (packages.length === 0) return [];
  const [ofWorkflows, ofRollout] = [await releasesOfWorkflows(machine), rolloutChoices(machine)];
  return packages.map((one, at) => ({ version: one, keptFor: [
    ...at === 0 ? ['going back'] : [],
    ...ofWorkflows === null ? ['workflows that Temporal may have'] : [],
    ...ofWorkflows?.includes(one) === true ? ['running workflows'] : [],
    ...ofRollout.includes(one) ? ["a rollout's choice"] : [],
    ...processesUsing(homeOf(one)), ...filesNaming(machine, homeOf(one)),
  ] }));
}

export const removeRelease = (one: string): Promise<string> =>
  run('dpkg', '--purge', `novacron-${one}`);
