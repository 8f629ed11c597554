/**
 * What a host keeps of VMs that left it: their old memory file and disk images, so that a VM which
 * comes back is compared with them and only the difference is sent. The same of moves to here that
 * came to nothing, for minutes: the next try begins with it. Every byte is compared by its hash
 * before it counts, so a spoilt or old baseline costs bytes, never correctness; none is ever
 * started. The directories are the store: a file's name says whose it is, its time since when, and
 * there is no second record that could differ. When files have to go is eviction.ts.
 *
 * They lie beside what they were (a rename costs nothing) in folders whose names no VM can have,
 * readable for root alone.
 */
import {
  chmod, chown, lstat, mkdir, readdir, rename, rm, statfs, utimes,
} from 'node:fs/promises';
import { basename, join } from 'node:path';
import type { Logger } from 'pino';
import { isVmName, vmName } from '../../../contracts/identity.ts';
import type { HostName, VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { runningLocalDisks } from '../../../contracts/runner.ts';
import type { RunningVm } from '../../../contracts/runner.ts';
import type { LocalBaseline } from '../../../client/host-socket.ts';
import { checkLeftImage } from '../../hypervisor/disk/image.ts';
import { diskPath } from '../../hypervisor/vm-directory.ts';
import type { QemuBinary } from '../../hypervisor/qemu-binary.ts';
import type { VmRemains } from '../../hypervisor/vm-directory.ts';
import type { VmGround } from '../../hypervisor/vm-start.ts';
import { memoryFreeBytes, promisedMemoryBytes } from '../vm/free-memory.ts';
import { leaving, leavingTries } from './eviction.ts';
import type { Kept, Room } from './eviction.ts';

/** Not a VM's name, and not the end of a memory file's: nothing that looks for those finds it. */
const folders = { left: '.baselines', try: '.tries' } as const;
/** `left`: it has run here. `try`: it was on its way here. */
type Kind = keyof typeof folders;
const kinds = Object.keys(folders) as Kind[];
/** The rest between two tries of a move is far shorter; nobody comes for what is older, ms. */
const tryAgeMsMax = 600_000;
const places = ['memory', 'disk'] as const;
export type BaselinePlace = (typeof places)[number];

/** One kept file. */
export interface BaselineFile extends Kept {
  readonly place: BaselinePlace;
  readonly kind: Kind;
  readonly vm: VmName;
  /** What it is of the VM: `memory`, or `DISK.FORMAT`. */
  readonly part: string;
  readonly path: string;
  readonly sizeBytes: number;
}

/** Bytes that baselines take now: they count as free. */
export type BaselineBytes = Readonly<Record<BaselinePlace, number>>;

/** What a VM that is to be made here needs. */
export interface SpaceRequest {
  readonly memoryBytes: number;
  readonly diskBytes: number;
}

/** What the store is told once. */
export interface BaselineStoreOptions {
  /** Directory of the memory files, and that of the VM directories. */
  readonly directories: Readonly<Record<BaselinePlace, string>>;
  readonly bytesMax: BaselineBytes;
  readonly ageMsMax: number;
  readonly qemu: QemuBinary;
  readonly log: Logger;
}

/** What files take, by place. Pure. */
function bytesByPlace(files: readonly BaselineFile[]): BaselineBytes {
  const sum = (place: BaselinePlace): number => files
    .reduce((total, file) => total + (file.place === place ? file.heldBytes : 0), 0);
  return { memory: sum('memory'), disk: sum('disk') };
}

/** What is kept, a line a VM. Pure. */
export function baselinesByVm(files: readonly BaselineFile[]): readonly LocalBaseline[] {
  return [...Map.groupBy(files, ({ vm }) => vm)].map(([vm, own]) => {
    const { memory: memoryBytes, disk: diskBytes } = bytesByPlace(own);
    return { vm, memoryBytes, diskBytes, keptAtMs: Math.max(...own.map((file) => file.keptAtMs)) };
  });
}

export class BaselineStore {
  readonly #options: BaselineStoreOptions;
  #hitCount = 0;
  #missCount = 0;

  constructor(options: BaselineStoreOptions) {
    this.#options = options;
  }

  /** VMs that came to this host and found something of theirs, or nothing. */
  get hitCount(): number { return this.#hitCount; }
  get missCount(): number { return this.#missCount; }

  /** Makes the folders. Idempotent. */
  async open(): Promise<void> {
    for (const place of places) {
      for (const folder of kinds.map((kind) => this.#folder(place, kind))) {
        await mkdir(folder, { recursive: true, mode: 0o700 });
        await chmod(folder, 0o700);
      }
    }
  }

  /** Everything that is kept, by VM. */
  async list(): Promise<readonly BaselineFile[]> {
    const found = await Promise.all(places.map((place) => this.#files(place)));
    return found.flat().toSorted((one, other) => one.vm.localeCompare(other.vm));
  }

  async heldBytes(): Promise<BaselineBytes> {
    return bytesByPlace(await this.list());
  }

  /**
   * Takes over what a VM whose VMM is gone has left. The caller knows that another host owns it for
   * good. Never fails: what can't be kept is left to be deleted.
   */
  keep(remains: VmRemains): Promise<void> {
    const { memory, disk } = this.#options.bytesMax;
    return this.#takeAll('left', {
      ...remains, memoryPath: memory > 0 ? remains.memoryPath : null,
      disks: disk > 0 ? remains.disks : [],
    });
  }

  /**
   * Takes over what a move to this host has brought before it came to nothing, for its next try.
   * That needs no consent of the configuration: it is gone within minutes. Never fails.
   */
  setAside(remains: VmRemains): Promise<void> {
    return this.#takeAll('try', remains);
  }

  /** The move of a VM to here has no next try. */
  async forgetTry(vm: VmName): Promise<void> {
    const tries = (await this.list()).filter((file) => file.kind === 'try' && file.vm === vm);
    for (const { path } of tries) await rm(path, { force: true });
  }

  async #takeAll(kind: Kind, { vm, memoryPath, disks }: VmRemains): Promise<void> {
    try {
      await this.open();
      if (memoryPath !== null) {
        await this.#take(memoryPath, { place: 'memory', kind, vm, part: 'memory' });
      }
      for (const { name, format, path } of disks) {
        await this.#take(path, { place: 'disk', kind, vm, part: `${name}.${format}` });
      }
      await this.tidy();
    } catch (error) {
      this.#options.log.warn({ vm, error: String(error) }, 'not all of the VM is kept');
    }
  }

  async #take(
    path: string, { place, kind, vm, part }: Pick<BaselineFile, 'place' | 'kind' | 'vm' | 'part'>,
  ): Promise<void> {
    const kept = join(this.#folder(place, kind), `${vm}.${part}`);
    try {
      await rename(path, kept);
    } catch (error) {
      // It was taken before: the step is repeated.
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return;
      throw error;
    }
    // Its former folder was the VMM's, which may have put a link there: here nobody can any more.
    const fact = await lstat(kept);
    if (!fact.isFile() || fact.nlink !== 1) return rm(kept, { recursive: true });
    await chown(kept, 0, 0);
    await chmod(kept, 0o600);
    const now = new Date();
    await utimes(kept, now, now);
  }

  /**
   * Puts what is kept of a VM in the place of the empty files of its VMM, which is not started yet.
   * Answers whether there was anything; what does not fit the VM as it is now is deleted.
   */
  async restore(ground: VmGround, running: RunningVm): Promise<boolean> {
    const { log } = this.#options;
    const files = (await this.list()).filter(({ vm }) => vm === running.name);
    const restored: BaselineFile[] = [];
    for (const file of files) {
      try {
        if (await this.#restoreOne(file, ground, running)) restored.push(file);
      } catch (error) {
        log.warn({ vm: file.vm, part: file.part, error: String(error) }, 'a baseline is of no use');
      }
      await rm(file.path, { force: true });
    }
    if (restored.length > 0) this.#hitCount += 1;
    else this.#missCount += 1;
    if (restored.length === 0) return false;
    const parts = restored.map(({ part }) => part);
    log.info({ vm: running.name, parts }, 'the VM is compared with its baseline');
    return true;
  }

  async #restoreOne(
    file: BaselineFile, { paths, memoryPath, uid }: VmGround, running: RunningVm,
  ): Promise<boolean> {
    if (file.place === 'memory') {
      if (file.sizeBytes !== running.memoryBytes) return false;
      await chown(file.path, uid, uid);
      await rename(file.path, memoryPath);
      return true;
    }
    const disk = runningLocalDisks(running).find(({ name, format }) =>
      file.part === `${name}.${format}`);
    if (disk === undefined) return false;
    const path = diskPath(paths, disk.name);
    const beside = `${path}.baseline`;
    await chown(file.path, uid, uid);
    await rename(file.path, beside);
    try {
      await checkLeftImage({ disk, path: beside }, { qemu: this.#options.qemu, uid, gid: uid });
      await rename(beside, path);
    } finally {
      await rm(beside, { force: true });
    }
    return true;
  }

  /** Baselines yield to a VM that is to be made here; those of the VM itself stay for it. */
  async makeRoom(vm: VmName, { memoryBytes, diskBytes }: SpaceRequest): Promise<void> {
    await this.#evict('memory', { neededBytes: memoryBytes, besides: vm });
    await this.#evict('disk', { neededBytes: diskBytes, besides: vm });
  }

  /** What is too old goes, and what leaves too little free. */
  async tidy(): Promise<void> {
    for (const place of places) await this.#evict(place, { neededBytes: 0, besides: null });
  }

  /**
   * Deletes what is of no use any more: of VMs that are deleted, or here again for good. One that
   * is unsettled may yet go back and come once more. `entryOf` fails while the ledger is away;
   * nothing is concluded from that.
   */
  async forgetUseless(
    host: HostName, entryOf: (vm: VmName) => Promise<Pick<VmEntry, 'owner' | 'phase'> | null>,
  ): Promise<void> {
    for (const vm of new Set((await this.list()).map((file) => file.vm))) {
      const entry = await entryOf(vm);
      const isHere = entry?.owner === host && entry.phase !== 'unsettled';
      if (entry === null || isHere) await this.clear(vm);
    }
  }

  /** Deletes what is kept of a VM, or of all; answers the bytes that are free again. */
  async clear(vm: VmName | null): Promise<number> {
    const files = (await this.list()).filter((file) => vm === null || file.vm === vm);
    for (const { path } of files) await rm(path, { force: true });
    return files.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
  }

  #folder(place: BaselinePlace, kind: Kind): string {
    return join(this.#options.directories[place], folders[kind]);
  }

  /** Tries come last: they are newer, and take the place of what is restored before them. */
  async #files(place: BaselinePlace): Promise<readonly BaselineFile[]> {
    const found = await Promise.all(kinds.map(async (kind) => {
      const folder = this.#folder(place, kind);
      // Somebody may have emptied the place under a running runner.
      const names = await readdir(folder).catch(() => []);
      return Promise.all(names.map((name) =>
        this.#look({ place, kind, path: join(folder, name) })));
    }));
    return found.flat().filter((file) => file !== null);
  }

  /** Null for what is not ours, or has gone meanwhile. */
  async #look(
    { place, kind, path }: Pick<BaselineFile, 'place' | 'kind' | 'path'>,
  ): Promise<BaselineFile | null> {
    const [, name = '', part = ''] = /^([^.]+)\.(.+)$/.exec(basename(path)) ?? [];
    const fact = isVmName(name) ? await lstat(path).catch(() => null) : null;
    if (fact?.isFile() !== true) return null;
    return {
      place, kind, vm: vmName(name), part, path, sizeBytes: fact.size, heldBytes: fact.blocks * 512,
      keptAtMs: fact.mtimeMs,
    };
  }

  async #evict(
    place: BaselinePlace,
    { neededBytes, besides }: { readonly neededBytes: number; readonly besides: VmName | null },
  ): Promise<void> {
    const { bytesMax, ageMsMax, log } = this.#options;
    const files = await this.#files(place);
    const own = files.filter(({ vm }) => vm === besides);
    const others = files.filter(({ vm }) => vm !== besides);
    if (others.length === 0) return;
    // What the VM finds of its own becomes part of it.
    const ownBytes = own.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
    const room = await this.#room(place, Math.max(0, neededBytes - ownBytes));
    const bounds = { bytesMax: bytesMax[place], ageMsMax };
    const [nowMs, byKind] = [Date.now(), Object.groupBy(others, ({ kind }) => kind)];
    const left = leaving(byKind.left ?? [], { bounds, room, nowMs });
    const freeBytes = left.reduce((sum, { heldBytes }) => sum + heldBytes, room.freeBytes);
    const tries = leavingTries(
      byKind.try ?? [], { ageMsMax: tryAgeMsMax, room: { ...room, freeBytes }, nowMs });
    for (const file of [...left, ...tries]) {
      await rm(file.path, { force: true });
      const { vm, part, heldBytes } = file;
      log.info({ vm, part, heldBytes }, 'a baseline goes: too old, or its room is needed');
    }
  }

  async #room(place: BaselinePlace, neededBytes: number): Promise<Room> {
    const directory = this.#options.directories[place];
    if (place === 'memory') {
      const [freeBytes, promisedBytes] = await Promise.all([
        memoryFreeBytes(directory), promisedMemoryBytes(directory),
      ]);
      return { freeBytes, promisedBytes, neededBytes };
    }
    // Disks are sparse and hardly ever fill up: counted as promised they would leave no room.
    const { bavail, bsize } = await statfs(directory);
    return { freeBytes: bavail * bsize, promisedBytes: 0, neededBytes };
  }
}
