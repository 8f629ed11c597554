/**
 * Admission of guests by memory. A guest's memory is a sparse file that fills as the guest runs,
 * and a page fault in a full tmpfs kills the guest. So every byte of an admitted guest counts as
 * used from its start. Baselines count as free, because they are evicted first.
 */
import { readdir, readFile, stat, statfs } from 'node:fs/promises';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import { vmmOverheadOf } from '../../../contracts/limits.ts';
import { formatBytes, mib, pageSizeBytes } from '../../../contracts/units.ts';
import { tmpfsOptionsOf } from '../../../lib/memory-mount.ts';
import type { HostConfig } from '../../config.ts';
import { ownerOfMemory } from '../../hypervisor/vmm-processes.ts';

/** Bytes in the tmpfs of the memory directory, and in the host's RAM. */
export interface MemoryRoom {
  readonly tmpfsBytes: number;
  readonly ramBytes: number;
  readonly hasHugePages?: boolean;
}

/** The settings that admission depends on. */
export type MemoryConfig = Pick<HostConfig, 'name' | 'memoryDir' | 'memoryOvercommit'>;

interface MemoryFile {
  readonly vm: VmName | null;
  readonly usedBytes: number;
  readonly untouchedBytes: number;
}

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);

const hugePageBytes = 2 * mib;
/** A post-copy journal with a digest for every page, and its header, take less than this. */
const journalBytesPerPage = 17;

/**
 * What a guest can take of a tmpfs with huge pages. Its files grow 2 MiB at a time there, so a few
 * scattered pages fill its post-copy journal.
 */
const bytesOnHugePages = (memoryBytes: number): number =>
  sum([memoryBytes, memoryBytes / pageSizeBytes * journalBytesPerPage]
    .map((bytes) => Math.ceil(bytes / hugePageBytes) * hugePageBytes));

async function memoryFiles(
  directory: string,
): Promise<{ readonly files: readonly MemoryFile[]; readonly hasHugePages: boolean }> {
  const names = (await readdir(directory)).filter((name) => name.endsWith('.ram'));
  const { hasHugePages } = await tmpfsOptionsOf(directory);
  const files = await Promise.all(names.map(async (name) => {
    const { size = 0, blocks = 0, blksize = 0 } =
      await stat(join(directory, name)).catch(() => null) ?? {};
    const usedBytes = blocks * 512;
    const vm = ownerOfMemory(name)?.vm ?? null;
    const fullBytes = hasHugePages || blksize === hugePageBytes ? bytesOnHugePages(size) : size;
    return { vm, usedBytes, untouchedBytes: Math.max(0, fullBytes - usedBytes) };
  }));
  return { files, hasHugePages };
}

async function freeNow(directory: string): Promise<MemoryRoom> {
  const [text, tmpfs] = await Promise.all([readFile('/proc/meminfo', 'utf8'), statfs(directory)]);
  return {
    // A tmpfs with size=0 has no limit, and reports no blocks.
    tmpfsBytes: tmpfs.blocks === 0 ? Infinity : tmpfs.bavail * tmpfs.bsize,
    ramBytes: Number(/^MemAvailable:\s+(\d+) kB$/m.exec(text)?.[1] ?? 0) * 1024,
  };
}

/** Memory that is unused right now, in the tmpfs or in RAM, whichever is less. */
export async function memoryFreeBytes(directory: string): Promise<number> {
  const { tmpfsBytes, ramBytes } = await freeNow(directory);
  return Math.min(tmpfsBytes, ramBytes);
}

/** Memory that guests were given and have not touched yet. */
export const promisedMemoryBytes = async (directory: string): Promise<number> =>
  sum((await memoryFiles(directory)).files.map(({ untouchedBytes }) => untouchedBytes));

/** Memory that this host can give to guests in all. */
export async function memoryCapacityBytes(config: MemoryConfig): Promise<number> {
  const { blocks, bsize } = await statfs(config.memoryDir);
  const ramBytes = Math.floor(totalmem() * config.memoryOvercommit);
  return blocks === 0 ? ramBytes : Math.min(ramBytes, blocks * bsize);
}

/** Returns why a guest of this size does not fit and what to do, or null. Pure. */
export function memoryShortage(memoryBytes: number, room: MemoryRoom, host: string): string | null {
  const text = (neededBytes: number, leftBytes: number): string =>
    `${formatBytes(neededBytes)} needed, ${formatBytes(Math.max(0, leftBytes))} not promised to `
    + `other VMs on ${host}`;
  // Post-copy keeps a journal beside the memory file, which starts at less than a byte per page.
  const fileBytes = room.hasHugePages ? bytesOnHugePages(memoryBytes) : memoryBytes;
  if (Math.max(fileBytes, memoryBytes + memoryBytes / pageSizeBytes) > room.tmpfsBytes) {
    return `${text(fileBytes, room.tmpfsBytes)} in the tmpfs of "memoryDir"; stop a VM there, `
      + 'or enlarge the tmpfs (mount -o remount,size=...)';
  }
  const neededBytes = memoryBytes + vmmOverheadOf(memoryBytes);
  return neededBytes <= room.ramBytes ? null
    : `${text(neededBytes, room.ramBytes)} in RAM; stop a VM there, or set "memoryOvercommit"`;
}

interface Baselines {
  heldBytes(): Promise<{ readonly memory: number }>;
  makeRoom(vm: VmName | null, space: { memoryBytes: number; diskBytes: number }): Promise<void>;
}

export class MemoryAdmission {
  readonly #config: MemoryConfig;
  readonly #baselines: Baselines;
  /** Admitted guests whose memory file may not exist yet. */
  readonly #starting = new Map<VmName, number>();
  #turn: Promise<unknown> = Promise.resolve();

  constructor(config: MemoryConfig, baselines: Baselines) {
    this.#config = config;
    this.#baselines = baselines;
  }

  /** Memory left for one more guest. Leftovers of `vm` count as free, because it replaces them. */
  async room(vm: VmName | null = null): Promise<MemoryRoom> {
    const { memoryDir, memoryOvercommit } = this.#config;
    // In this order, whatever starts or grows meanwhile is counted twice rather than missed.
    const starting = new Map(this.#starting);
    const { files, hasHugePages } = await memoryFiles(memoryDir);
    const free = await freeNow(memoryDir);
    const kept = await this.#baselines.heldBytes();
    const changeBytes = kept.memory
      - sum([...starting].filter(([other]) => other !== vm)
        .map(([, bytes]) => (hasHugePages ? bytesOnHugePages(bytes) : bytes)))
      + sum(files.map((file) => {
        if (file.vm === null) return -file.untouchedBytes;
        if (file.vm === vm) return file.usedBytes;
        return starting.has(file.vm) ? 0 : -file.untouchedBytes;
      }));
    return {
      hasHugePages,
      tmpfsBytes: free.tmpfsBytes + changeBytes,
      ramBytes: free.ramBytes + changeBytes + Math.floor(totalmem() * (memoryOvercommit - 1)),
    };
  }

  /**
   * Runs `launch`, which creates the guest's memory file, if that memory is there. An arrival keeps
   * its own baseline, which becomes its memory. Failure: preflight/memory.
   */
  async admit<T>(
    { vm, memoryBytes, isArrival }: {
      readonly vm: VmName; readonly memoryBytes: number; readonly isArrival: boolean;
    },
    launch: () => Promise<T>,
  ): Promise<T> {
    const admitted = this.#turn.then(async () => {
      const shortage = memoryShortage(memoryBytes, await this.room(vm), this.#config.name);
      if (shortage !== null) throw new CodedError('preflight/memory', shortage);
      this.#starting.set(vm, memoryBytes);
      const startingBytes = sum([...this.#starting.values()]);
      await this.#baselines.makeRoom(isArrival ? vm : null, {
        memoryBytes: startingBytes + vmmOverheadOf(startingBytes), diskBytes: 0 });
    });
    this.#turn = admitted.catch(() => undefined);
    try {
      await admitted;
      return await launch();
    } finally {
      this.#starting.delete(vm);
    }
  }
}
