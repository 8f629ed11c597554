/**
 * A seeded history of writes, discards, resizes, merges, recoveries and killed processes. The seed
 * fixes the steps; where a kill lands and what a merge covers also depend on the clock.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type { Point, PointId } from '../../contracts/recovery/repository.ts';
import type { PointWriter } from '../../lib/repository/point-writer.ts';
import type { Repository } from '../../lib/repository/repository.ts';
import { accepted, described, mib, noise, openWriter, scratch, sha256 } from './fixtures.ts';

const block = 4096;
/** The default's shape, with seconds in place of days. */
const retention = [
  { everyMs: 0, keepMs: 400 }, { everyMs: 300, keepMs: 2_000 }, { everyMs: 1_500, keepMs: 5_000 },
];

class History {
  readonly counts = { verified: 0, merged: 0, deleted: 0 };
  readonly #directory = scratch();
  readonly #pinned: PointId[] = [];
  #draws = 0;
  #epoch = 1;
  /** Its last block is short. */
  #disk: Buffer = Buffer.alloc(12 * mib + 512);
  #file: Buffer = Buffer.from('variables');
  #newest: Point | null = null;
  #writer!: PointWriter;
  readonly repository: Repository;
  readonly seed: number;
  /** Called after a maintenance run was killed. */
  readonly afterKill: (() => void) | undefined;

  constructor(repository: Repository, seed: number, afterKill?: () => void) {
    [this.repository, this.seed, this.afterKill] = [repository, seed, afterKill];
  }

  get id() {
    return { vm: `vm${this.seed}`, branch: `e${this.#epoch}` };
  }

  below(limit: number): number {
    return noise(`${this.seed}/${this.#draws++}`, 4).readUInt32BE() % limit;
  }

  /** As after a crash of the host: a new writer compares the disk with the newest point. */
  async reopen(): Promise<void> {
    await this.#writer?.close();
    this.#writer = await openWriter(this.repository, { ...this.id, epoch: this.#epoch });
    const path = join(this.#directory, 'disk');
    writeFileSync(path, this.#disk);
    await this.#writer.capture(
      { disk: 'root', source: { path, format: 'raw' }, bitmap: null, upload: true });
  }

  async change(kind: 'write' | 'discard', blocksMax: number): Promise<void> {
    const sizeBytes = this.#disk.length;
    const offset = this.below(Math.ceil(sizeBytes / block / (blocksMax > 1_000 ? 8 : 1))) * block;
    const length = Math.min(sizeBytes - offset, (blocksMax - this.below(blocksMax >> 1)) * block);
    const data = kind === 'write' ? noise(this.below(1e9), length) : Buffer.alloc(length);
    data.copy(this.#disk, offset);
    await this.#writer.write(
      { disk: 'root', sizeBytes, offset, ...(kind === 'write' ? { data } : { zeroBytes: length }) });
  }

  async resize(): Promise<void> {
    this.#disk = Buffer.concat([this.#disk], (10 + this.below(4)) * mib + 512 * this.below(2) * 8);
    await this.reopen();
  }

  async commit(): Promise<void> {
    if (this.below(4) === 0) this.#file = noise(this.below(1e9), this.below(20_000));
    const path = join(this.#directory, 'vars');
    writeFileSync(path, this.#file);
    const details = { disk: sha256(this.#disk), file: sha256(this.#file) };
    this.#newest = accepted(
      await this.#writer.commit(described({ details, files: { vars: path } }))).point;
  }

  async crash(): Promise<void> {
    const commit = this.commit().catch((error: unknown) =>
      expect(error).toMatchObject({ code: 'repository/interrupted' }));
    await sleep(this.below(15));
    await this.#writer.close();
    await commit;
    await this.reopen();
    await this.commit();
  }

  async maintain(isKilled: boolean): Promise<void> {
    const signal = AbortSignal.timeout(isKilled ? 5 + this.below(80) : 3_600_000);
    const done = await this.repository.withSignal(signal)
      .maintain({ vm: this.id.vm, retention, sweep: true }).catch((error: unknown) => {
        if (!signal.aborted) throw error;
        return this.afterKill?.();
      });
    this.counts.merged += done?.mergedCount ?? 0;
    this.counts.deleted += done?.deletedCount ?? 0;
  }

  async pin(): Promise<void> {
    if (this.#newest === null) return;
    await this.repository.pin({ point: this.#newest, holder: 'test', ttlMs: 3_600_000 });
    this.#pinned.push(this.#newest);
  }

  /** Continues from one of the last points on a new branch. */
  async recover(): Promise<void> {
    const points = await this.repository.listPoints({ ...this.id, countMax: 1 + this.below(3) });
    const [parent, old] = [points.at(-1) as Point, this.id];
    this.#epoch += 1;
    await this.repository.seal({ ...old, seal: { successor: this.id.branch, epoch: this.#epoch } });
    expect((await this.#writer.heartbeat()).outcome).toBe('sealed');
    this.#newest =
      (await this.repository.createBranch({ ...this.id, epoch: this.#epoch, parent })).newest;
    this.#disk = await this.restore(parent);
    this.#writer = await openWriter(this.repository, { ...this.id, epoch: this.#epoch });
  }

  async restore(id: PointId): Promise<Buffer> {
    const reader = await this.repository.openPoint(id);
    try {
      const path = join(this.#directory, 'restored');
      const disk = await reader.read({ disk: 'root', offset: 0, length: reader.point.disks['root'] ?? 0 });
      await reader.saveFile({ name: 'vars', path });
      expect({ disk: sha256(disk), file: sha256(readFileSync(path)) },
        `seed ${this.seed}, point ${id.branch}/${id.sequence}`).toEqual(reader.point.details);
      this.counts.verified += 1;
      return disk;
    } finally {
      await reader.close();
    }
  }

  /** Restores every listed point, and those that must not have expired. */
  async restoreAll(): Promise<void> {
    const points = [...this.#pinned, this.#newest as Point];
    for (const branch of await this.repository.listBranches(this.id.vm)) {
      points.push(...await this.repository.listPoints({ ...branch, countMax: 1_000 }));
    }
    const distinct = new Map(points.map((point) => [`${point.branch}/${point.sequence}`, point]));
    for (const point of distinct.values()) await this.restore(point);
  }

  async step(): Promise<void> {
    const steps: [number, () => Promise<unknown>][] = [
      [25, () => this.change('write', 40)], [2, () => this.change('write', 3_000)],
      [8, () => this.change('discard', 400)], [30, () => this.commit()],
      [8, () => this.#writer.heartbeat()], [10, () => this.maintain(false)],
      [5, () => this.maintain(this.afterKill !== undefined)], [4, () => this.crash()],
      [2, () => this.resize()], [2, () => this.pin()], [2, () => this.recover()],
      [2, () => this.restoreAll()],
    ];
    let draw = this.below(100);
    await steps.find(([weight]) => (draw -= weight) < 0)?.[1]();
  }
}

/** Maintenance is killed only if `afterKill` can spare later pins the wait for its announcement. */
export async function runRandomHistory(
  repository: Repository, options: { seed: number; stepCount: number; afterKill?: () => void },
): Promise<History['counts']> {
  const history = new History(repository, options.seed, options.afterKill);
  await history.reopen();
  await history.commit();
  for (let step = 0; step < options.stepCount; step += 1) await history.step();
  await history.restoreAll();
  await history.maintain(false);
  await history.restoreAll();
  return history.counts;
}
