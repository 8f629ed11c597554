/**
 * A seeded history of a libvirt domain: writes, and all that its operator does meanwhile. A model
 * keeps the disks' content, so that each point can be checked against the states that they had.
 * The domain has no guest; QEMU's monitor writes through its devices.
 */
import { createHash } from 'node:crypto';
import { chmodSync, copyFileSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type { Point, PointId } from '../../contracts/recovery/repository.ts';
import { kib, mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import type { LibvirtHost } from '../../lab/libvirt/host.ts';
import { retryOnError } from '../../lib/poll.ts';
import type { Repository } from '../../lib/repository/repository.ts';
import { clearStuckJob, signalQemu } from './stuck-job.ts';

export interface HistorySite {
  readonly libvirts: readonly [LibvirtHost, LibvirtHost];
  readonly store: Repository;
  /** A path that both libvirts reach. */
  file(name: string): string;
  backup(vm: string): Promise<PointId>;
  /** Kills the runner of that libvirt's host, and starts it again. */
  killRunner(index: number): Promise<void>;
}

type Format = 'qcow2' | 'raw';
interface Disk { readonly format: Format; path: string; content: Buffer }
/** The disks had this content at some time of the span. */
interface State { readonly digest: string; readonly fromMs: number; untilMs: number }

const digestOf = (disks: Iterable<readonly [string, Buffer]>): string => [...disks]
  .map(([name, content]) => `${name}:${createHash('sha1').update(content).digest('hex')}`).sort().join(' ');
/** What an open backup job makes libvirt refuse, instead of waiting for its end. */
const isRefusedForJob = (error: unknown): boolean => /in use|block ?job|is busy: node is used as backing/.test(String(error));

export class DomainHistory {
  readonly name: string;
  /** The longest time that each kind of the operator's commands took. */
  readonly longestMs: Record<string, number> = {};
  readonly #site: HistorySite;
  readonly #format: Format;
  readonly #disks = new Map<string, Disk>();
  readonly #states: State[] = [];
  #random: number;
  #hostIndex = 0;
  #fileCount = 0;

  constructor(site: HistorySite, name: string, format: Format, seed: number) {
    [this.#site, this.name, this.#format, this.#random] = [site, name, format, seed];
  }

  #below(count: number): number {
    this.#random = (Math.imul(this.#random, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor(this.#random / 2 ** 32 * count);
  }

  get libvirt(): LibvirtHost {
    return this.#site.libvirts[this.#hostIndex]!;
  }

  get paths(): string[] {
    return [...this.#disks.values()].map(({ path }) => path);
  }

  async virsh(command: string, ...words: string[]): Promise<string> {
    const startedAtMs = Date.now();
    const output = await retryOnError(() => this.libvirt.virsh(command, this.name, ...words),
      { timeoutMs: 120_000, intervalMs: 100, isTransient: isRefusedForJob });
    this.longestMs[command] = Math.max(this.longestMs[command] ?? 0, Date.now() - startedAtMs);
    return output;
  }

  #newFile(kind: string): string {
    return this.#site.file(`${this.name}-${this.#fileCount += 1}.${kind}`);
  }

  async #newDisk(target: string): Promise<{ disk: Disk; xml: string }> {
    const [format, path] = [this.#format, this.#newFile(this.#format)];
    const content = Buffer.alloc(6 * mib).fill(1 + this.#below(255), mib, 2 * mib);
    writeFileSync(`${path}.source`, content);
    await runCommand(['qemu-img', 'convert', '-f', 'raw', '-O', format, `${path}.source`, path]);
    rmSync(`${path}.source`);
    chmodSync(path, 0o666);
    return { disk: { format, path, content }, xml: `<disk type='file' device='disk'>
      <driver name='qemu' type='${format}' discard='unmap'/><source file='${path}'/>
      <target dev='${target}' bus='scsi'/><alias name='ua-${target}'/></disk>` };
  }

  /** Runs a step that changes the disks at one instant, and the model with them. */
  async #change(step: () => Promise<unknown>): Promise<void> {
    const fromMs = Date.now();
    await step();
    const last = this.#states.at(-1);
    if (last !== undefined) last.untilMs = Date.now();
    const digest = digestOf([...this.#disks].map(([name, { content }]) => [name, content]));
    this.#states.push({ digest, fromMs, untilMs: Infinity });
  }

  async begin(): Promise<void> {
    const { disk, xml } = await this.#newDisk('sda');
    const path = this.#newFile('xml');
    writeFileSync(path, `<domain type='qemu'><name>${this.name}</name><memory unit='MiB'>64</memory>
      <os><type machine='pc'>hvm</type></os><devices><controller type='scsi' model='virtio-scsi'/>${xml}</devices></domain>`);
    await this.libvirt.virsh('define', path);
    await this.#change(async () => this.#disks.set('sda', disk));
    await this.#start();
  }

  /** Paused, because its firmware would only spend time looking for something to boot. */
  #start(): Promise<string> {
    return this.virsh('start', '--paused');
  }

  /** After an incoming migration they are inactive until the domain has run. */
  async #activateImages(): Promise<void> {
    await this.virsh('resume');
    await this.virsh('suspend');
  }

  #anyDisk(): [string, Disk] {
    return [...this.#disks][this.#below(this.#disks.size)]!;
  }

  /** A command of `qemu-io`, and its effect on the model. */
  #anyWrite({ content }: Disk): { command: string; apply: () => void } {
    const length = 512 * (1 + this.#below(this.#below(4) === 0 ? 1_024 : 16));
    const offset = 512 * this.#below((content.length - length) / 512);
    const value = this.#below(5) === 0 ? 0 : 1 + this.#below(255);
    // Zeros are one request only if they are aligned.
    const range = value > 0 ? [offset, length] as const : [offset - offset % (64 * kib), 64 * kib] as const;
    return {
      command: `write ${value === 0 ? '-z -u' : `-P ${value}`} ${range.join(' ')}`,
      apply: () => content.fill(value, range[0], range[0] + range[1]),
    };
  }

  async write(): Promise<void> {
    const [target, disk] = this.#anyDisk();
    const { command, apply } = this.#anyWrite(disk);
    const io = (text: string): string =>
      `qemu-monitor-command ${this.name} --hmp 'qemu-io -d ua-${target} "${text}"'`;
    await this.#change(async () => {
      expect(await this.libvirt.virsh(`${io(command)}; ${io('flush')}`)).not.toMatch(/fail|error|denied/i);
      apply();
    });
  }

  /** Lets the runner see the domain shut off, or not. */
  async #whileOff(step: () => Promise<unknown>): Promise<void> {
    await this.virsh('destroy');
    await step();
    if (this.#below(2) === 0) await this.expectBackup('stopped');
    await this.#start();
  }

  /** An older image comes back with whatever bitmaps it had, as after a restore from elsewhere. */
  async #putBackOldImage(): Promise<void> {
    const [, disk] = this.#anyDisk();
    const [copy, content] = [this.#newFile('old'), Buffer.from(disk.content)];
    await this.#whileOff(async () => copyFileSync(disk.path, copy));
    await this.write();
    for (let count = 0; count < 3; count += 1) await this.write();
    await this.expectBackup();
    await this.#whileOff(() => this.#change(async () => {
      await runCommand(['mv', copy, disk.path]);
      chmodSync(disk.path, 0o666);
      disk.content = content;
    }));
  }

  async #revertSnapshot(): Promise<void> {
    if (this.#format === 'raw') return this.#putBackOldImage();
    const saved = [...this.#disks.values()].map((disk) => [disk, Buffer.from(disk.content)] as const);
    await this.virsh('snapshot-create-as', 'before');
    await this.write();
    await this.expectBackup();
    await this.#change(async () => {
      await this.virsh('snapshot-revert', 'before', '--paused');
      for (const [disk, content] of saved) disk.content = content;
    });
    await this.virsh('snapshot-delete', 'before');
  }

  /** In two steps, because a `virsh` that waits can take the end of a backup job for that of its own. */
  async #pivot(command: string, target: string, ...words: string[]): Promise<void> {
    await this.virsh(command, target, ...words);
    await retryOnError(() => this.libvirt.virsh('blockjob', this.name, target, '--pivot'),
      { timeoutMs: 60_000, intervalMs: 100, isTransient: (error) => String(error).includes('not ready') });
  }

  /** As backup scripts do it. */
  async #snapshotAndCommit(): Promise<void> {
    const targets = [...this.#disks.keys()];
    await this.virsh('snapshot-create-as', '--disk-only', '--no-metadata', '--atomic',
      ...targets.flatMap((target) => ['--diskspec', `${target},file=${this.#newFile('overlay')}`]));
    await this.write();
    if (this.#below(2) === 0) await this.expectBackup();
    await this.write();
    for (const target of targets) await this.#pivot('blockcommit', target, '--active');
  }

  /** A tool with a checkpoint of its own, which must stay intact. */
  async #otherBackup(): Promise<void> {
    const [job, checkpoint] = [this.#newFile('xml'), this.#newFile('xml')];
    writeFileSync(job, `<domainbackup mode='pull'><server transport='unix' socket='${this.#newFile('sock')}'/></domainbackup>`);
    writeFileSync(checkpoint, '<domaincheckpoint><name>theirs</name></domaincheckpoint>');
    const hasCheckpoint = this.#format === 'qcow2';
    await this.virsh('backup-begin', job, ...hasCheckpoint ? [checkpoint] : []);
    await this.write();
    await sleep(1_500);
    expect(await this.virsh('backup-dumpxml')).not.toContain('novacron.sock');
    await this.virsh('domjobabort');
    await this.expectBackup();
    if (!hasCheckpoint) return;
    expect(await this.virsh('checkpoint-dumpxml', 'theirs', '--size', '--no-domain')).toMatch(/size='[1-9]/);
    await this.virsh('checkpoint-delete', 'theirs');
  }

  async #addOrRemoveDisk(): Promise<void> {
    if (this.#disks.has('sdb')) {
      return this.#change(async () => {
        await this.virsh('detach-disk', 'sdb', '--persistent');
        this.#disks.delete('sdb');
      });
    }
    const [{ disk, xml }, path] = [await this.#newDisk('sdb'), this.#newFile('xml')];
    writeFileSync(path, xml);
    await this.#change(async () => {
      await this.virsh('attach-device', path, '--persistent');
      this.#disks.set('sdb', disk);
    });
  }

  readonly actions: Record<string, () => Promise<unknown>> = {
    'stop and start': () => this.#whileOff(async () => undefined),
    'write while off': () => this.#whileOff(() => this.#change(async () => {
      const [, disk] = this.#anyDisk();
      const { command, apply } = this.#anyWrite(disk);
      await runCommand(['qemu-io', '-f', disk.format, '-c', command, disk.path]);
      apply();
    })),
    'crash': async () => {
      await signalQemu(this.libvirt, this.name, 'KILL');
      await retryOnError(() => this.#start(), { timeoutMs: 60_000 });
    },
    'save and restore': async () => {
      await this.virsh('managedsave');
      await this.#start();
      await this.#activateImages();
    },
    'move a disk': async () => {
      const [[target, disk], path] = [this.#anyDisk(), this.#newFile(this.#format)];
      await this.#pivot('blockcopy', target, path, '--format', disk.format, '--transient-job');
      chmodSync(disk.path = path, 0o666);
    },
    'old image': () => this.#putBackOldImage(),
    'revert': () => this.#revertSnapshot(),
    'snapshot and commit': () => this.#snapshotAndCommit(),
    'resize': () => this.#change(async () => {
      const [target, disk] = this.#anyDisk();
      await this.virsh('blockresize', target, `${disk.content.length + mib}B`);
      disk.content = Buffer.concat([disk.content, Buffer.alloc(mib)]);
    }),
    'add or remove a disk': () => this.#addOrRemoveDisk(),
    'migrate': async () => {
      await this.virsh('migrate', this.#site.libvirts[1 - this.#hostIndex]!.uri, '--live', '--unsafe',
        '--persistent', '--undefinesource', '--migrateuri', `unix://${this.#newFile('sock')}`);
      this.#hostIndex = 1 - this.#hostIndex;
      await this.#activateImages();
    },
    'restart libvirtd': async () => {
      const signal = this.#below(2) === 0 ? 'TERM' : 'KILL';
      await this.libvirt.restart(signal);
      if (signal === 'KILL' && await clearStuckJob(this.libvirt, this.name)) console.info(`${this.name}: a job was stuck`);
    },
    'another backup tool': () => this.#otherBackup(),
    'kill the runner': () => this.#site.killRunner(this.#hostIndex),
  };

  /** Each action once, in the seed's order, among writes and pauses. */
  async run(log: (step: string) => void, only = Object.keys(this.actions)): Promise<void> {
    const order = only.map((name) => ({ name, key: this.#below(1e6) })).toSorted((a, b) => a.key - b.key);
    for (const { name } of order) {
      log(name);
      await this.write();
      await sleep(this.#below(1_000));
      await this.actions[name]!();
      for (let count = this.#below(4); count >= 0; count -= 1) await this.write();
      if (this.#below(3) > 0) await this.expectBackup();
    }
    await this.expectBackup();
  }

  async #read(id: PointId): Promise<{ point: Point; digest: string }> {
    const reader = await this.#site.store.openPoint(id);
    try {
      const { point } = reader;
      const disks: [string, Buffer][] = [];
      for (const { name, sizeBytes } of point.spec.disks) {
        expect(point.disks[name]).toBe(sizeBytes);
        disks.push([name, await reader.read({ disk: name, offset: 0, length: sizeBytes })]);
      }
      return { point, digest: digestOf(disks) };
    } finally {
      await reader.close();
    }
  }

  async expectBackup(consistency = 'crash'): Promise<void> {
    const { point, digest } = await this.#read(await this.#site.backup(this.name));
    expect([digest, point.consistency]).toEqual([this.#states.at(-1)?.digest, consistency]);
  }

  /** Each point equals the disks at an instant between its time and its storing. Returns them all. */
  async expectEveryPoint({ vm, branch }: PointId): Promise<Point[]> {
    const points = await this.#site.store.listPoints({ vm, branch, countMax: 10_000 });
    for (const id of points) {
      const { point, digest } = await this.#read(id);
      // The images of a domain that is shut off are read before their point gets its time.
      const fromMs = point.capturedAtMs - (point.consistency === 'stopped' ? 5_000 : 0);
      const then = this.#states.filter((state) => state.untilMs >= fromMs && state.fromMs <= point.storedAtMs + 1_000);
      expect(then.map((state) => state.digest), `point ${point.sequence}`).toContain(digest);
    }
    return [...points];
  }
}
