/** Reads what the processes, directories and services of the mixed load hold between rounds. */
import { lstatSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { childrenOf } from '../../faults/inject/inject-fault.ts';
import type { Lab } from '../../lab.ts';
import { loopback } from '../../port-forwards.ts';
import { processesOfLab } from '../../processes.ts';
import type { Measure } from '../growth.ts';
import { processHolds } from '../sample.ts';
import { operationMsMax, type ApiUser } from './api-user.ts';
import { placeNames, placeOf } from './places.ts';
import type { Stage } from './stage.ts';

export interface MixedReading {
  readonly who: string;
  /** Tells processes of one name apart. */
  readonly pid?: number;
  readonly what: Measure;
  readonly value: number;
}

export async function scrape(port: number): Promise<string> {
  const response = await fetch(`http://${loopback}:${port}/metrics`,
    { headers: { connection: 'close' }, signal: AbortSignal.timeout(operationMsMax) },
  ).catch((error: Error) => { throw new Error(`port ${port}: ${String(error.cause ?? error)}`); });
  const text = await response.text();
  if (!response.ok) throw new Error(`${response.url} answered ${response.status}: ${text}`);
  return text;
}

/** Replication goes on during a reading, so files and processes can vanish. */
function unlessGone<T>(read: () => T[]): T[] {
  try {
    return read();
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return [];
    throw error;
  }
}

type Entry = readonly [path: string, bytes: number];

/** Includes directories, because empty ones can pile up too. */
const entriesBelow = (directory: string, prefix: string): Entry[] =>
  unlessGone(() => readdirSync(directory)).flatMap((name) => unlessGone((): Entry[] => {
    const [path, shown] = [join(directory, name), `${prefix}/${name}`];
    const facts = lstatSync(path);
    return facts.isDirectory() ? [[shown, 0], ...entriesBelow(path, shown)] : [[shown, facts.size]];
  }));

/** Their paths begin with `data`, `runtime` or `memory`. */
export const entriesOf = ({ directories }: Pick<Lab, 'directories'>): Entry[] =>
  Object.entries(directories).flatMap(([name, directory]) => entriesBelow(directory, name));

export function readPlaces(entries: readonly Entry[]): MixedReading[] {
  const byPlace = Map.groupBy(entries, ([path]) => placeOf(path));
  return placeNames.flatMap((who): MixedReading[] => {
    const found = byPlace.get(who) ?? [];
    return [
      { who, what: 'files', value: found.length },
      { who, what: 'bytes', value: found.reduce((sum, [, bytes]) => sum + bytes, 0) },
    ];
  });
}

/** Each process of the product by its pid, with a name such as `host-h1/novacron-guard`. */
function productProcesses(lab: Lab): Map<number, string> {
  const names = new Map<number, string>();
  const add = (pid: number, name: string): void => {
    names.set(pid, name);
    for (const child of childrenOf(pid)) {
      const [program] = unlessGone(() => [readFileSync(`/proc/${child}/comm`, 'utf8').trim()]);
      if (program !== undefined) add(child, `${name}/${program}`);
    }
  };
  for (const { pid, spec } of lab.running()) {
    if (!spec.name.startsWith('forward')) add(pid, spec.name);
  }
  // The rest are this program's clients and forwards, or have left their parent.
  const own = childrenOf(process.pid);
  for (const { pid, name } of processesOfLab(lab.id)) {
    if (!names.has(pid) && !own.includes(pid)) add(pid, name);
  }
  return names;
}

export async function readStage(
  { lab, metricsPorts, clients }: Stage, user: ApiUser,
): Promise<MixedReading[]> {
  const processes = productProcesses(lab);
  const readings: MixedReading[] = [
    ...[...processes].flatMap(([pid, who]) =>
      processHolds(who, pid).map(({ what, value }) => ({ who, pid, what, value }))),
    { who: 'the lab', what: 'processes', value: processes.size },
    ...readPlaces(entriesOf(lab)),
  ];
  for (const who of lab.plan.hosts.map(({ name }) => `host-${name}`)) {
    const table = readFileSync(`/proc/${lab.started(who).pid}/net/dev`, 'utf8');
    readings.push({ who, what: 'interfaces', value: table.split(':').length - 1 });
  }
  for (const [who, port] of metricsPorts) {
    const text = await scrape(port);
    // It shows which labels a growing number of series has.
    writeFileSync(lab.logPath(`${who}-metrics`), text);
    readings.push({ who, what: 'series', value: text.match(/^\w/gm)?.length ?? 0 });
  }
  for (const who of Object.keys(clients)) {
    const { items } = await user.read<{ items: unknown[] }>(`/v1/vms/${who}/points?limit=1000`);
    // A full list would look steady.
    if (items.length === 1_000) throw new Error(`retention has left 1,000 points of ${who}`);
    readings.push({ who, what: 'points', value: items.length });
  }
  const { running } = await user.read<{ running: unknown[] }>('/v1/operations');
  return [...readings, { who: 'open workflows', what: 'processes', value: running.length }];
}
