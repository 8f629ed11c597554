/** The mirrors of a move against a VMM that only answers what it is told to. */
import { pino } from 'pino';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { QmpClient } from '../../../hypervisor/qmp/client.ts';
import type { SourceSnapshot } from '../../../data-plane/sessions.ts';
import { MirrorSet } from './mirror-set.ts';

interface Job {
  offset: number;
  len: number;
  ready: boolean;
  speed: number;
  /** As QEMU calls it; `ok` if absent. */
  status?: 'failed' | 'nospace';
}
const size = 1e9;

/** A VMM with a job a disk; disks without a job have lost theirs. */
class ScriptedVmm {
  readonly jobs = new Map<string, Job>();
  readonly ended: { data: Record<string, unknown> }[] = [];
  readonly changed: string[] = [];
  greeting = { version: '10.0.0', major: 10, minor: 0, outOfBand: true };
  readonly eventCount = 7;

  execute(command: string, options: { arguments?: Record<string, unknown> } = {}): Promise<unknown> {
    if (command === 'query-block-jobs') {
      return Promise.resolve([...this.jobs].map(([disk, { offset, len, ready, status = 'ok' }]) => ({
        'device': `mirror-${disk}`, 'type': 'mirror', 'status': ready ? 'ready' : 'running',
        len, offset, ready, 'busy': true, 'paused': false, 'io-status': status,
        'actively-synced': this.changed.includes(disk),
      })));
    }
    if (command === 'query-named-block-nodes') return Promise.resolve([]);
    const name = String(options.arguments?.['device'] ?? options.arguments?.['id']);
    const disk = name.replace(/^(mirror|disk)-/, '');
    const speed = Number(options.arguments?.['speed']);
    if (command === 'blockdev-mirror') {
      this.jobs.set(disk, { offset: 0, len: size, ready: false, speed });
    }
    if (command === 'block-job-change') this.changed.push(disk);
    if (command === 'block-job-set-speed') {
      const job = this.jobs.get(disk);
      if (job === undefined) return Promise.reject(new Error('no such job'));
      job.speed = speed;
    }
    return Promise.resolve({});
  }
  /** For so long the jobs copy, and the guest writes all of that again. */
  async outrun(seconds: number): Promise<void> {
    for (let half = 0; half < seconds * 2; half += 1) {
      for (const job of this.jobs.values()) {
        job.offset += 1e6;
        job.len += 1e6;
      }
      await vi.advanceTimersByTimeAsync(500);
    }
  }
  get speeds(): readonly number[] {
    return [...this.jobs.values()].map(({ speed }) => speed);
  }
  seenSince(name: string, sequence: number): readonly { data: Record<string, unknown> }[] {
    return name === 'BLOCK_JOB_COMPLETED' && sequence === this.eventCount ? this.ended : [];
  }
  /** The job of a disk ends as QEMU ends one whose target answers with an error. */
  end(disk: string, error: string): void {
    this.jobs.delete(disk);
    this.ended.push({ data: { device: `mirror-${disk}`, error } });
  }
}

let vmm: ScriptedVmm;
/** What the data plane was told last: whether disks pass without waiting for the limit. */
let isFree: boolean | null;
/** Bytes of disks that left the host. */
let sent: number;
/** For each flush of the images, how many mirrors were write-blocking. */
let flushedWhile: number[];
const setOf = async (...disks: string[]): Promise<MirrorSet> => {
  const set = new MirrorSet({
    qmp: vmm as unknown as QmpClient, log: pino({ level: 'silent' }), bytesPerSecond: 16e6,
    flush: () => Promise.resolve(void flushedWhile.push(vmm.changed.length)),
    session: {
      setDisksFree: (free) => { isFree = free; },
      snapshot: () => ({ diskBytes: sent }) as unknown as SourceSnapshot,
    },
    disks: disks.map((name) => ({ name, sizeBytes: size })),
  });
  await set.start(disks.map((name) => `/run/${name}.sock`));
  return set;
};

beforeEach(() => {
  vmm = new ScriptedVmm();
  isFree = null;
  sent = 0;
  flushedWhile = [];
  vi.useFakeTimers({ toFake: ['setTimeout', 'performance'] });
});
afterEach(() => { vi.useRealTimers(); });

test('each disk that its guest outruns is held back, and users are told of all of them', async () => {
  const set = await setOf('root', 'data');
  expect(set.progress()).toMatchObject({ mode: 'background', said: '' });
  const synchronised = set.synchronised();
  await vmm.outrun(6);
  expect(vmm.changed.toSorted()).toEqual(['data', 'root']);
  expect(set.progress().mode).toBe('write-blocking');
  expect(set.progress().said).toMatch(/writes to (root, data|data, root) faster than the link/);
  for (const job of vmm.jobs.values()) Object.assign(job, { offset: job.len, ready: true });
  await vi.advanceTimersByTimeAsync(400);
  await synchronised;
  expect(vmm.changed, 'told once').toHaveLength(2);
});

test('the data plane keeps the limit, and jobs only where guest writes would wait behind them', async () => {
  const set = await setOf('root', 'data');
  expect([isFree, vmm.speeds]).toEqual([false, [0, 0]]);
  void set.synchronised();
  await vmm.outrun(6);
  expect([isFree, vmm.speeds]).toEqual([false, [4e6, 4e6]]);
  await set.setBandwidth(8e6);
  expect(vmm.speeds, 'another limit acts at once').toEqual([2e6, 2e6]);
  for (const job of vmm.jobs.values()) Object.assign(job, { offset: job.len, ready: true });
  await set.tighten();
  expect([isFree, vmm.speeds]).toEqual([true, [0, 0]]);
  await set.setBandwidth(4e6);
  expect([isFree, vmm.speeds], 'nothing waits once STOP is near').toEqual([true, [0, 0]]);
});

test('mirrors that are write-blocking from the start are capped while their bytes leave', async () => {
  vmm.greeting = { version: '7.2.0', major: 7, minor: 2, outOfBand: true };
  const set = await setOf('data');
  const job = vmm.jobs.get('data');
  if (job === undefined) throw new Error('no job');
  expect([isFree, vmm.speeds], 'the target may hold all of it').toEqual([false, [0]]);
  void set.synchronised();
  for (const [passes, sends, expected] of [
    [100e6, 0, [false, [0]]], [8e6, 8e6, [true, [16e6]]], [1e6, 0, [true, [16e6]]],
    [8e6, 1e6, [false, [0]]],
  ] as const) {
    job.offset += passes;
    sent += sends;
    await vi.advanceTimersByTimeAsync(250);
    expect([isFree, vmm.speeds]).toEqual(expected);
  }
});

test('the end of a copy is not slept through', async () => {
  const set = await setOf('data');
  const job = vmm.jobs.get('data');
  if (job === undefined) throw new Error('no job');
  job.offset = size - 1e6;
  const isSynchronised = vi.fn();
  void set.synchronised().then(isSynchronised);
  await vi.advanceTimersByTimeAsync(5);
  Object.assign(job, { offset: size, ready: true });
  await vi.advanceTimersByTimeAsync(25);
  expect(isSynchronised).toHaveBeenCalledOnce();
});

test.each([
  ['No space left on device', 'disk/full'],
  ['Input/output error', 'disk/mirror'],
])('a copy that ends with "%s" fails with %s', async (said, code) => {
  const set = await setOf('data');
  const synchronised = set.synchronised();
  synchronised.catch(() => undefined);
  await vi.advanceTimersByTimeAsync(300);
  vmm.end('data', said);
  await vi.advanceTimersByTimeAsync(300);
  await expect(synchronised).rejects.toMatchObject({ code, detail: expect.stringContaining(said) as string });
});

test.each([['nospace', 'disk/full'], ['failed', 'disk/mirror']] as const)(
  'a copy that stands as "%s" fails with %s', async (status, code) => {
    const set = await setOf('data');
    const job = vmm.jobs.get('data');
    if (job !== undefined) job.status = status;
    await expect(set.synchronised()).rejects.toMatchObject({ code });
  });

test('a target that got full after the copy is named when the mirror is needed again', async () => {
  const set = await setOf('data');
  vmm.end('data', 'No space left on device');
  await expect(set.tighten()).rejects.toMatchObject({ code: 'disk/full' });
});

test('the images are flushed before and after the mirrors become write-blocking', async () => {
  const set = await setOf('root');
  await set.tighten();
  expect(flushedWhile).toEqual([0, 1]);
});

test('a silent target holds the guest only through its writes or a blocked VMM', async () => {
  const [background, blocked, blocking] = [await setOf('a'), await setOf('b'), await setOf('c')];
  await blocking.tighten();
  expect([background.holdsGuest(), blocking.holdsGuest()]).toEqual([false, true]);
  await vi.advanceTimersByTimeAsync(500);
  expect(background.holdsGuest()).toBe(false);
  vmm.execute = () => new Promise(() => undefined);
  expect([blocked.holdsGuest(), blocked.holdsGuest()]).toEqual([false, true]);
});
