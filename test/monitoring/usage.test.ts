/** The store and the counters behind the graphs, and how the parts of 100 hosts are joined. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { readDirectly } from '../../client/host-status/direct-reads.ts';
import { readVmUsage } from '../../client/monitoring/usage.ts';
import { edgeFeature } from '../../contracts/edge/host.ts';
import { summariesOf, usageFeature, type Sample, type SeriesQuery } from '../../contracts/monitoring/usage.ts';
import { hostReading, sampleOf } from '../../runners/host/usage/readings.ts';
import { SeriesDatabase } from '../../runners/host/usage/series-database.ts';
import { SeriesStore } from '../../runners/host/usage/series-store.ts';

vi.mock('../../client/host-status/direct-reads.ts', () => ({ hostsAtOnce: 32, readDirectly: vi.fn() }));

const dir = mkdtempSync(join(tmpdir(), 'novacron-usage-'));
afterAll(() => rmSync(dir, { recursive: true }));
const nowMs = Date.UTC(2027, 0, 5, 12, 30);
const of = (sample: Sample, subject = 'db@7') => new Map([[subject, summariesOf(sample)]]);

it('joins the hosts of a VM, with means, peaks and gaps, and without its namesake', async () => {
  const [h1, h2] = [new SeriesDatabase(':memory:'), new SeriesDatabase(':memory:')];
  h1.add(of({ cpuPercent: 99 }, 'db@3'), nowMs - 180_000);
  for (const cpuPercent of [10, 20]) h1.add(of({ cpuPercent, lagMs: 100 * cpuPercent }), nowMs - 120_000);
  h2.add(of({ cpuPercent: 60, lagMs: 5, memoryBytes: Number.NaN }), nowMs - 100_000);
  h2.add(of({ cpuPercent: 0 }), nowMs);
  const asked = vi.mocked(readDirectly).mockImplementation(async (_, { facts }, query) =>
    new Map(Object.entries({ h1, h2 })).get(facts.name)?.read(query as SeriesQuery, nowMs) ?? []);
  const hosts = Array.from({ length: 100 }, (_, at) => ({
    silentForMs: at === 3 ? 1e6 : 0, facts: { name: `h${at}`, features: at === 4 ? [] : [usageFeature, ...at === 5 ? [edgeFeature] : []] } }));
  const read = (more: object) => {
    asked.mockClear();
    const ledger = { listHosts: async () => hosts, readVm: async () => ({ vm: 'db', owner: 'h2', createdAtMs: 7, changedAtMs: 7, ...more }) };
    return readVmUsage({ backend: { ledger: async () => ledger }, world: { now: () => nowMs } } as never, { vm: 'db', range: 'hour' });
  };
  const { steps, notes } = await read({ changedAtMs: nowMs - 110_000 });
  expect(steps.slice(-4).map(({ atMs: _, ...step }) => step)).toEqual([
    { hosts: [] }, { hosts: ['h1', 'h2'], cpuPercent: 30, lagMs: 2_000 }, { hosts: [] }, { hosts: ['h2'], cpuPercent: 0 }]);
  expect([steps.length, notes, asked.mock.calls.length]).toEqual([60, ['h3 is silent'], 97]);
  expect([(await read({})).notes, asked.mock.calls.length]).toEqual([[], 1]);
  expect((await read({ owner: 'h4' })).notes).toEqual(['h4 records no usage until its runner is upgraded']);
});

it('goes on after a missing folder, a damaged file and the end of its thread', async () => {
  const path = join(dir, 'history/graphs.sqlite');
  const store = new SeriesStore(path);
  onTestFinished(() => store.close());
  const add = () => store.add(of({ cpuPercent: 5 }), nowMs);
  await expect(add()).rejects.toMatchObject({ code: 'usage/store' });
  mkdirSync(dirname(path));
  writeFileSync(path, 'no database'.repeat(1_000));
  await expect(add()).rejects.toThrow('was damaged');
  await add();
  await store.close();
  await add();
  expect(await store.read({ kind: 'series', subject: 'db@7', range: 'month' }, nowMs)).toMatchObject([{ summaries: { cpuPercent: [5, 2] } }]);
});

it('counts the bytes of a host once, and makes no rate of a counter that is new or was reset', async () => {
  for (const folder of ['block/sda', 'block/sdb', 'block/nvme0n1', 'block/nvme0c0n1', 'class/net/eno1']) {
    mkdirSync(join(dir, 'sys', folder, 'device'), { recursive: true });
  }
  mkdirSync(join(dir, 'proc/net'), { recursive: true });
  const read = async (n: number, atMs: number, ...more: string[]) => {
    writeFileSync(join(dir, 'proc/stat'), `cpu  ${40 * n} 0 ${10 * n} ${150 * n} 0 0 0 0 ${30 * n} 0\ncpu0 1\ncpu1 1\nintr 5\n`);
    writeFileSync(join(dir, 'proc/diskstats'), ['sda', 'sda1', 'dm-0', 'nvme0n1', 'nvme0c0n1', ...more]
      .map((name) => `   8  0 ${name} 1 0 ${n} 0 1 0 ${2 * n} 0\n`).join(''));
    writeFileSync(join(dir, 'proc/net/dev'), `Inter-|\n face |\n${['eno1', 'br0'].map((name) => ` ${name}: ${7 * n} 0 0 0 0 0 0 0 ${3 * n} 0\n`).join('')}`);
    return { ...await hostReading(dir, dir), atMs };
  };
  const [first, second, reset] = [await read(10, 0), await read(30, 20_000, 'sdb'), await read(1, 40_000)];
  expect(sampleOf(first, second)).toMatchObject(
    { cpuPercent: 25, readBytesPerSecond: 1_024, writtenBytesPerSecond: 2_048, receivedBytesPerSecond: 7, sentBytesPerSecond: 3 });
  expect(sampleOf(second, reset)).toEqual(reset.levels);
});
