/**
 * A lab: one small data centre on this machine. Owns the order of things: record, then make;
 * processes away, then namespaces, then directories, then the record. What runs in it is composed
 * elsewhere (compose.ts, bench/, tests).
 */
import {
  cpSync, existsSync, globSync, mkdirSync, readFileSync, rmdirSync, writeFileSync,
} from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../contracts/failures.ts';
import { mountGuestMemory } from '../lib/memory-mount.ts';
import { runCommand } from './command.ts';
import { LabProcess, endProcesses, processesOfLab } from './processes.ts';
import type { ProcessSpec } from './processes.ts';
import { lowerNetwork, namespaceExists, processesIn, raiseNetwork } from './network/network.ts';
import { isLabPlace, newLabId, planNetwork } from './network/plan.ts';
import type { LabHost, LabPlace, NetworkPlan } from './network/plan.ts';
import {
  dropUnfinishedStates, isAlive, labsRoot, listLabs, markOf, readLabState, removeLabState,
  statesDirectory, writeLabState,
} from './state.ts';
import type { LabState } from './state.ts';

/** How long processes may take to end by themselves when a lab goes. */
const lowerGraceMs = 3_000;

/** A folder that gets a copy of each lab's logs as the lab ends. */
export const keptLogsFolder = process.env['NOVACRON_LOGS'] || null;

/** Where a lab keeps its things. */
export interface LabDirectories {
  /** Sockets: under /run, short paths. */
  readonly runtime: string;
  /** Configurations, logs, disks, certificates; readable for the VMMs' own users. */
  readonly data: string;
  /** Guest memory: a tmpfs. */
  readonly memory: string;
}

/** Directories of a lab. Pure. */
export const labDirectories = (id: string): LabDirectories => ({
  runtime: join(labsRoot, id),
  data: join('/var/lib/novacron-lab', id),
  memory: join('/dev/shm/novacron-lab', id),
});

/** Mounts guest memory as `init` does. `smallPages` is `all`, or host names with commas between. */
async function mountMemory(
  directory: string, { hosts }: NetworkPlan,
  smallPages = process.env['NOVACRON_LAB_SMALL_PAGES'] ?? '',
): Promise<void> {
  const fallback = await mountGuestMemory(directory, { smallPages: smallPages === 'all' });
  if (fallback !== null) process.stderr.write(`${fallback}\n`);
  for (const { name } of hosts.filter((host) => smallPages.split(',').includes(host.name))) {
    await mountGuestMemory(join(directory, name), { smallPages: true });
  }
}

/** One running lab. */
export class Lab {
  readonly plan: NetworkPlan;
  readonly directories: LabDirectories;
  #state: LabState;
  /** True once it is taken down: nothing is started any more. */
  #isGoing = false;
  /** Those that this process has started, by name. */
  readonly #started = new Map<string, LabProcess>();

  private constructor(state: LabState, plan: NetworkPlan) {
    this.#state = state;
    this.plan = plan;
    this.directories = labDirectories(state.id);
  }

  get id(): string {
    return this.#state.id;
  }

  get notes(): Readonly<Record<string, unknown>> {
    return this.#state.notes;
  }

  /**
   * Makes network and directories of a new lab. `kept` labs stay when their maker ends. Dead labs
   * of earlier runs are swept first.
   */
  static async raise(options: {
    readonly hostCount: number; readonly kept?: boolean; readonly id?: string;
    readonly place?: LabPlace;
    readonly notes?: Readonly<Record<string, unknown>>;
    /** Directories that go with the lab, beside its own; made by who asks. */
    readonly directories?: readonly string[];
    /** Hosts without huge pages; see `mountMemory`. */
    readonly smallPages?: string;
  }): Promise<Lab> {
    await sweepDeadLabs();
    const id = options.id ?? newLabId();
    if (readLabState(id) !== null) throw new CodedError('input/invalid', `lab ${id} exists`);
    const { hostCount, place = 0 } = options;
    const plan = planNetwork({ id, hostCount, place });
    const directories = labDirectories(id);
    const lab = new Lab({
      version: 1,
      id,
      owner: markOf('maker', process.pid),
      kept: options.kept ?? false,
      namespaces: [...plan.namespaces],
      directories: [...Object.values(directories), ...options.directories ?? []],
      files: [],
      processes: [],
      notes: { ...options.notes, hostCount, place },
    }, plan);
    writeLabState(lab.#state);
    for (const directory of Object.values(directories)) {
      mkdirSync(directory, { recursive: true, mode: 0o755 });
    }
    mkdirSync(join(directories.data, 'logs'), { recursive: true });
    await mountMemory(directories.memory, plan, options.smallPages);
    await raiseNetwork(plan);
    return lab;
  }

  /** A lab that is on record and whose network stands; null otherwise. */
  static open(id: string): Lab | null {
    const state = readLabState(id);
    const hostCount = state?.notes['hostCount'];
    if (state === null || typeof hostCount !== 'number') return null;
    const place = state.notes['place'];
    const plan = planNetwork({ id, hostCount, place: isLabPlace(place) ? place : 0 });
    return plan.namespaces.every(namespaceExists) ? new Lab(state, plan) : null;
  }

  /** The first, second, … host. */
  host(number: number): LabHost {
    const host = this.plan.hosts[number - 1];
    if (host === undefined) throw new RangeError(`lab ${this.id} has no host ${number}`);
    return host;
  }

  /** Keeps a value in the lab's record for who opens it later. */
  note(key: string, value: unknown): void {
    this.#write({ notes: { ...this.#state.notes, [key]: value } });
  }

  /** Lets a lab outlive its maker (or not). */
  keep(kept: boolean): void {
    this.#write({ kept });
  }

  /** Writes the configuration of a process and answers its path. */
  writeConfig(process: string, config: object): string {
    const path = join(this.directories.data, `${process}.json`);
    writeFileSync(path, `${JSON.stringify({ version: 1, ...config }, null, 1)}\n`, { mode: 0o640 });
    return path;
  }

  /** Starts a process of the lab and waits until it is ready. */
  async start(spec: ProcessSpec): Promise<LabProcess> {
    this.#refuseWhenGoing();
    const started = await LabProcess.start(spec, this.#place(spec.name));
    if (this.#isGoing) await started.kill();
    this.#refuseWhenGoing();
    this.#write({
      processes: [
        ...this.#state.processes.filter((mark) => mark.name !== spec.name && isAlive(mark)),
        started.mark,
      ],
    });
    this.#started.set(spec.name, started);
    await started.whenReady();
    return started;
  }

  /** A process that this object has started last under a name. Failure: internal. */
  started(name: string): LabProcess {
    const process = this.#started.get(name);
    if (process === undefined) throw new CodedError('internal', `${name} was not started here`);
    return process;
  }

  /** All of those that still run. */
  running(): LabProcess[] {
    return [...this.#started.values()].filter((process) => process.isRunning());
  }

  /** A running process by its name; null when it is not there. */
  process(spec: ProcessSpec): LabProcess | null {
    const mark = this.#state.processes.find((known) => known.name === spec.name);
    if (mark === undefined || !isAlive(mark)) return null;
    return LabProcess.adopt(spec, this.#place(spec.name), mark);
  }

  /** True while the process of that name runs. */
  isRunning(name: string): boolean {
    return this.#state.processes.some((mark) => mark.name === name && isAlive(mark));
  }

  /** Log file of a process. */
  logPath(name: string): string {
    return join(this.directories.data, 'logs', `${name}.log`);
  }

  /** Copies the logs of processes, QEMUs and guests' consoles, which are removed with the lab. */
  keepLogs(folder: string): void {
    const { data } = this.directories;
    const logs = join(data, 'logs');
    if (existsSync(logs)) cpSync(logs, folder, { recursive: true });
    for (const log of globSync('*/vms/*/{vmm.log,run/serial.log}', { cwd: data })) {
      try {
        cpSync(join(data, log), join(folder, log.replaceAll('/', '-')));
      } catch (error) {
        // A runner may be removing the VM.
        if (existsSync(join(data, log))) throw error;
      }
    }
  }

  /** Removes everything that the lab has made. */
  async lower(): Promise<void> {
    this.#isGoing = true;
    try {
      if (keptLogsFolder !== null) this.keepLogs(join(keptLogsFolder, this.id));
    } finally {
      await lowerLab(this.id);
    }
  }

  #refuseWhenGoing(): void {
    if (this.#isGoing) throw new CodedError('internal', `lab ${this.id} is being taken down`);
  }

  #place(name: string): { labId: string; logPath: string } {
    return { labId: this.id, logPath: this.logPath(name) };
  }

  #write(change: Partial<LabState>): void {
    this.#state = { ...this.#state, ...change };
    if (this.#isGoing) return;
    writeLabState(this.#state);
  }
}

/** File systems that were mounted inside a lab, the innermost first. */
async function unmountBelow(directories: readonly string[]): Promise<void> {
  const mounts = (): string[] => readFileSync('/proc/self/mounts', 'utf8').split('\n')
    .map((line) => line.split(' ')[1] ?? '')
    .filter((path) => directories.some((directory) => path.startsWith(`${directory}/`)));
  for (const path of mounts().toReversed()) {
    // Lazily, because a second process that removes the lab keeps the mount busy for a moment.
    await runCommand(['umount', '--lazy', path]).catch((error: unknown) => {
      if (mounts().includes(path)) throw error;
    });
  }
}

/** Removes everything that a lab has made, from its record alone; repeats do nothing. */
export async function lowerLab(id: string): Promise<void> {
  const state = readLabState(id);
  const namespaces = state?.namespaces ?? [];
  const marksNow = async (): Promise<LabState['processes']> => {
    const inside = (await Promise.all(namespaces.map(processesIn))).flat();
    const found = [
      ...(state?.processes ?? []).filter(isAlive),
      ...inside.map((pid) => markOf('inside', pid)),
      ...processesOfLab(id),
    ];
    const own = process.pid;
    return [...new Map(found.map((mark) => [mark.pid, mark])).values()]
      .filter((mark) => mark.pid !== own);
  };
  await endProcesses(await marksNow(), lowerGraceMs);
  // A process may have started another one while it was ending.
  await endProcesses(await marksNow(), 0);
  await lowerNetwork(namespaces);
  await unmountBelow(state?.directories ?? []);
  // Lazily, because this process may hold a file there. If it stays mounted, the removal fails.
  await runCommand(['umount', '--lazy', labDirectories(id).memory]).catch(() => undefined);
  for (const path of [...(state?.directories ?? []), ...(state?.files ?? [])]) {
    // `rmSync` stops silently at the first entry that another process has removed.
    await rm(path, { recursive: true, force: true });
  }
  removeLabState(id);
}

/** Removes the folders that all labs share, where the last lab has gone. */
export function removeEmptyRoots(): void {
  dropUnfinishedStates();
  const { data, memory } = labDirectories('');
  for (const root of [statesDirectory, labsRoot, data, memory]) {
    try {
      rmdirSync(root);
    } catch {
      // Another lab is in it, or it is not there.
    }
  }
}

/** True when nobody will take this lab down any more: made by a process that is gone, not kept. */
export function isDeadLab(state: LabState): boolean {
  const networkStands = state.namespaces.some((name) => existsSync(`/run/netns/${name}`));
  if (state.kept) return !networkStands && !state.processes.some(isAlive);
  return !isAlive(state.owner);
}

/** Takes down the labs whose makers died; answers their ids. */
export async function sweepDeadLabs(): Promise<string[]> {
  const swept: string[] = [];
  for (const id of listLabs()) {
    const state = readLabState(id);
    if (state === null || !isDeadLab(state)) continue;
    await lowerLab(id);
    swept.push(id);
  }
  return swept;
}
