/**
 * Storage for all groups of this process: one log, and one sync for all pending writes. It
 * truncates a torn tail, refuses damage, waits while the disk is full, and compacts the log when
 * most of it is obsolete.
 *
 *     file     header ("NVGROUPS"), record*            as in ledger-log/log-format.ts
 *     payload  0x47  item*                             all items of one sync
 *     item     u32 group  u8 replaces  u32 length  entry
 *
 * An item that replaces takes the place of all earlier ones of its group.
 */
import { setImmediate as nextRound } from 'node:timers/promises';
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import {
  decodeHeader, encodeHeader, encodeRecord, headerBytes, recordBytesMax, scanRecords,
  tornBytesAfter,
} from './ledger-log/log-format.ts';
import { isDiskFull } from './ledger-log/log-storage.ts';
import type { AppendFile, LogStorage } from './ledger-log/log-storage.ts';
import type { Shell } from './engine-driver.ts';

/** The log is rewritten when it has this size and twice its size after the last rewrite. */
const rewriteBytesMin = 64 * 1024 * 1024;
/** How often a full disk is tried again. */
const retryEveryMs = 1_000;
const firstByte = 0x47;
const itemHeadBytes = 9;

type Changes = Parameters<Shell<never, Buffer, never>['write']>[0];

interface Item {
  readonly group: number;
  readonly replaces: boolean;
  readonly entry: Buffer;
}

const itemsOf = (group: number, changes: Changes): Item[] => changes.flatMap((change) =>
  (change.kind === 'persist' ? [{ group, replaces: false, entry: change.entry }]
    : change.entries.map((entry, index) => ({ group, replaces: index === 0, entry }))));

function encodeItems(items: readonly Item[]): Buffer {
  const parts = items.flatMap(({ group, replaces, entry }) => {
    const head = Buffer.alloc(itemHeadBytes);
    head.writeUInt32BE(group, 0);
    head.writeUInt8(replaces ? 1 : 0, 4);
    head.writeUInt32BE(entry.length, 5);
    return [head, entry];
  });
  const payload = Buffer.concat([Buffer.of(firstByte), ...parts]);
  if (payload.length > recordBytesMax) throw new RangeError(`a record of ${payload.length} bytes`);
  return encodeRecord(payload);
}

/** Adds the items of a payload to what is known of each group. */
function takeItems(payload: Buffer, groups: Map<number, Buffer[]>): void {
  let offset = 1;
  while (offset < payload.length) {
    const group = payload.readUInt32BE(offset);
    const replaces = payload.readUInt8(offset + 4) === 1;
    const end = offset + itemHeadBytes + payload.readUInt32BE(offset + 5);
    const entry = payload.subarray(offset + itemHeadBytes, end);
    const known = groups.get(group);
    if (known === undefined || replaces) groups.set(group, [entry]);
    else known.push(entry);
    offset = end;
  }
}

const nameOf = (generation: number): string =>
  `groups-${String(generation).padStart(16, '0')}.log`;
const namePattern = /^groups-(\d{16})\.log$/;

interface Loaded {
  readonly generation: number;
  readonly groups: Map<number, Buffer[]>;
  readonly validBytes: number;
  readonly tornBytes: number;
}

async function load(storage: LogStorage): Promise<Loaded | null> {
  const name = [...await storage.list()].filter((one) => namePattern.test(one)).toSorted().at(-1);
  if (name === undefined) return null;
  const bytes = await storage.read(name);
  const header = decodeHeader('groups', bytes);
  const { payloads, validBytes, problem } = scanRecords(bytes, firstByte);
  const damage = 'problem' in header ? header.problem : problem;
  if (damage !== null) {
    throw new CodedError('internal', `the groups' log ${name} is damaged: ${damage}. This member`
      + ' has promised more than it remembers: let it join again, under a new number and with an'
      + ' empty directory');
  }
  const groups = new Map<number, Buffer[]>();
  for (const payload of payloads) takeItems(payload, groups);
  const generation = Number(namePattern.exec(name)?.[1]);
  return { generation, groups, validBytes, tornBytes: tornBytesAfter(validBytes, bytes) };
}

/** Attempts to read the log, which may be rewritten meanwhile. */
const readAttemptsMax = 10;

/** Reads a group's entries in order; its process may be running. */
export async function readGroup(storage: LogStorage, group: number): Promise<readonly Buffer[]> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return (await load(storage))?.groups.get(group) ?? [];
    } catch (error) {
      const isGone = (error as NodeJS.ErrnoException).code === 'ENOENT';
      if (!isGone || attempt === readAttemptsMax) throw error;
    }
  }
}

export interface GroupDiskOptions {
  readonly storage: LogStorage;
  readonly logger: Logger;
  /** Called once when it is not known what is durable: the process has to end. */
  readonly onBroken: (error: Error) => void;
  readonly rewriteBytesMin?: number;
}

interface Waiting {
  readonly items: readonly Item[];
  readonly whenDurable: () => void;
}

export class GroupDisk {
  /** The disk is full: nothing becomes durable until space is freed. */
  isFull = false;
  syncCount = 0;
  private readonly options: GroupDiskOptions;
  private readonly groups: Map<number, Buffer[]>;
  private file: AppendFile;
  private generation: number;
  private sizeBytes: number;
  private rewriteAtBytes: number;
  private waiting: Waiting[] = [];
  private turning: Promise<void> | null = null;
  private isClosed = false;
  private wake: () => void = () => {};

  private constructor(options: GroupDiskOptions, file: AppendFile, loaded: Loaded) {
    this.options = options;
    this.file = file;
    this.groups = loaded.groups;
    this.generation = loaded.generation;
    this.sizeBytes = loaded.validBytes;
    this.rewriteAtBytes = options.rewriteBytesMin ?? rewriteBytesMin;
  }

  /** Loads the log or makes it. Throws `internal` when it is damaged. */
  static async open(options: GroupDiskOptions): Promise<GroupDisk> {
    const { storage, logger } = options;
    let loaded = await load(storage);
    if (loaded === null) {
      await storage.writeWhole(nameOf(1), encodeHeader('groups', 1));
      loaded = { generation: 1, groups: new Map(), validBytes: headerBytes, tornBytes: 0 };
    }
    const file = await storage.openAppend(nameOf(loaded.generation));
    if (loaded.tornBytes > 0) {
      logger.warn({ droppedBytes: loaded.tornBytes },
        "the end of the groups' log was torn by a crash and is cut; it was never acknowledged");
    }
    // Zeros go as well: the next record follows the last one.
    await file.truncate(loaded.validBytes);
    return new GroupDisk(options, file, loaded);
  }

  /** Returns a group's entries as of opening, in order; only once. */
  take(group: number): readonly Buffer[] {
    const entries = this.groups.get(group) ?? [];
    this.groups.delete(group);
    return entries;
  }

  /** Groups with stored entries that no member has taken. */
  get untaken(): readonly number[] {
    return [...this.groups.keys()];
  }

  /** As `Shell.write`. */
  write(group: number, changes: Changes, whenDurable: () => void): void {
    this.waiting.push({ items: itemsOf(group, changes), whenDurable });
    this.turning ??= this.turn();
  }

  /** Returns when all that was given before is durable, or never will be. */
  async written(): Promise<void> {
    await this.turning;
  }

  private async turn(): Promise<void> {
    // What the groups write on all that has arrived by now shares the first sync; and frames go out
    // before it, for others wait for those.
    await nextRound();
    while (this.waiting.length > 0 && !this.isClosed) {
      const batch = this.waiting;
      this.waiting = [];
      try {
        await this.append(encodeItems(batch.flatMap(({ items }) => items)));
        if (this.isClosed) return;
        for (const { whenDurable } of batch) whenDurable();
        if (this.sizeBytes > this.rewriteAtBytes) await this.rewrite();
      } catch (error) {
        this.isClosed = true;
        this.options.logger.fatal({ err: error }, 'the disk of the groups failed');
        this.options.onBroken(error as Error);
        return;
      }
    }
    this.turning = null;
  }

  /** Tries until there is room; throws for any other failure. */
  private async append(record: Buffer): Promise<void> {
    while (!this.isClosed) {
      try {
        await this.file.append(record);
        await this.file.sync();
        this.syncCount += 1;
        this.sizeBytes += record.length;
        if (this.isFull) this.options.logger.info({}, 'the disk of the groups has room again');
        this.isFull = false;
        return;
      } catch (error) {
        if (!isDiskFull(error)) throw error;
        await this.file.truncate(this.sizeBytes);
        const { logger } = this.options;
        if (!this.isFull) logger.error({ err: error }, 'the disk of the groups is full');
        this.isFull = true;
        await new Promise<void>((resolve) => {
          const timer = setTimeout(resolve, retryEveryMs);
          this.wake = () => {
            clearTimeout(timer);
            resolve();
          };
        });
      }
    }
  }

  /** What is still of use, as a new file; without room the old one goes on growing. */
  private async rewrite(): Promise<void> {
    const { storage, logger } = this.options;
    const loaded = await load(storage);
    if (loaded === null) return;
    const records = [...loaded.groups].map(([group, entries]) =>
      encodeItems(itemsOf(group, [{ kind: 'compact', entries }])));
    const generation = this.generation + 1;
    const bytes = Buffer.concat([encodeHeader('groups', generation), ...records]);
    const bytesMin = this.options.rewriteBytesMin ?? rewriteBytesMin;
    this.rewriteAtBytes = Math.max(2 * bytes.length, bytesMin);
    try {
      await storage.writeWhole(nameOf(generation), bytes);
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      logger.error({ err: error }, "no space to compact the groups' log; it keeps growing");
      return;
    }
    await this.file.close();
    this.file = await storage.openAppend(nameOf(generation));
    await storage.remove(nameOf(this.generation));
    this.generation = generation;
    this.sizeBytes = bytes.length;
  }

  /** Closes the log; pending writes are lost. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.wake();
    await this.turning;
    await this.file.close();
  }
}
