/**
 * The suite that every adapter must pass, on a test cloud or on a real account. It runs two VMs
 * with BIOS firmware, one after the other, on disks of 1 GiB, and removes everything afterwards.
 */
import { deepStrictEqual, ok } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type {
  CloudAdapter, CloudKey, DiskPoint, DiskSource, ProbedStep,
} from '../contracts/cloud/adapter.ts';
import { isCloudError } from '../contracts/cloud/errors.ts';
import type { Conformance } from '../contracts/cloud/verification.ts';
import { gib, mib } from '../contracts/units.ts';
import { version } from '../lib/installation.ts';
import { pollUntil } from '../lib/poll.ts';
import { patchedDisk, probeBootSector, probeMessage, rangesOf } from './probe-disk.ts';
import type { Patch } from './probe-disk.ts';
import { Probes } from './probes.ts';
import { sweep } from './sweep.ts';

interface ConformanceOptions {
  readonly run: string;
  readonly instanceType: string;
}

type Step = <T>(name: string, action: () => Promise<T>, settles?: ProbedStep) => Promise<T>;

interface Suite extends ConformanceOptions {
  readonly cloud: CloudAdapter;
  readonly step: Step;
  readonly probes: Probes;
  key(name: string): CloudKey;
}

const consoleMsMax = 10 * 60_000;

/** Calls an adapter's method twice, as a retried activity would, and expects one result. */
async function twice<T>(call: () => Promise<T>): Promise<T> {
  const first = await call();
  deepStrictEqual(await call(), first, 'a repeated call gave another result');
  return first;
}

/** Compares the ranges that the point reports and those that were written. */
async function expectContent(actual: DiskSource, ...rounds: Patch[][]): Promise<void> {
  const expected = patchedDisk(actual.sizeBytes, ...rounds);
  const reported = await Array.fromAsync(actual.ranges());
  for (const range of [...reported, ...rangesOf(rounds.flat())]) {
    for (let offset = range.offset; offset < range.offset + range.length; offset += 8 * mib) {
      const length = Math.min(8 * mib, range.offset + range.length - offset);
      const got = await actual.read(offset, length);
      const wanted = await expected.read(offset, length);
      ok(Buffer.compare(got, wanted) === 0, `the ${length} bytes at ${offset} differ`);
    }
  }
  for (const { offset, data } of rounds.at(-1) ?? []) {
    ok(data[0] === 0 || reported.some((range) =>
      range.offset <= offset && offset < range.offset + range.length), `no range has ${offset}`);
  }
}

const awaitBoot = async ({ cloud, run }: Suite, vm: string, boots: number): Promise<void> => ok(
  await pollUntil(async () => (await cloud.console(vm)).includes(`${boots} boots of ${run}`),
    { timeoutMs: consoleMsMax, intervalMs: 500 }), `the console does not show boot ${boots}`);

async function writeDisks({ cloud, step, key, run }: Suite) {
  const random = (offset: number, length: number): Patch =>
    ({ offset, data: Buffer.concat([Buffer.of(1), randomBytes(length - 1)]) });
  // The size and the ranges fit no provider's blocks.
  const dataBytes = 100 * mib + 512;
  const boot = [probeBootSector(), probeMessage(0, run)];
  const full = [random(3, 5 * mib), random(16 * mib, 4 * mib), random(dataBytes - 700, 700)];
  const round = [
    random(mib - 1, 2), { offset: 16 * mib, data: Buffer.alloc(4 * mib) }, random(70 * mib, 9),
  ];
  const [bootPoint, parent] = await step('write full copies', () => Promise.all([
    twice(() => cloud.write({ key: key('boot'), source: patchedDisk(64 * mib, boot) })),
    cloud.write({ key: key('data'), source: patchedDisk(dataBytes, full) }),
  ]), 'write');
  await step('write a round and discard it', async () => {
    const source = patchedDisk(dataBytes, full, [random(2 * mib, 9), random(50 * mib, 9)]);
    await cloud.write({ key: key('discarded'), source, parent });
    await twice(() => cloud.discardWrite(key('discarded'), parent));
  }, 'write');
  const dataPoint = await step('write a round, then remove its parent', async () => {
    const point = await twice(() =>
      cloud.write({ key: key('round'), source: patchedDisk(dataBytes, full, round), parent }));
    await cloud.remove(parent);
    return point;
  }, 'write');
  return { disks: [bootPoint, dataPoint], content: [[boot], [full, round]] };
}

async function bootIsolated(suite: Suite, disks: DiskPoint[], content: Patch[][][]): Promise<void> {
  const { cloud, step, key, run, instanceType } = suite;
  const network = await step('create an isolated network', () =>
    twice(() => cloud.isolate(key(''))));
  const prepared = await step('prepare a VM', () =>
    twice(() => cloud.prepare(
      { key: key('drill'), instanceType, firmware: 'bios', disks, network })), 'prepare');
  const launched = await step('launch it once', async () => {
    const vm = await twice(() => cloud.launch(prepared));
    deepStrictEqual([vm.power, vm.firmware, vm.diskBytes], ['running', 'bios', [gib, gib]]);
    return vm;
  });
  const { id } = launched;
  await step('read its console', () => awaitBoot(suite, id, 1), 'boot');
  await step('stop it', async () => {
    await twice(() => cloud.stop(id, true));
    deepStrictEqual((await cloud.describe(id))?.power, 'stopped');
  });
  const first = await step('read its disks back', async () => {
    const points = await twice(() => cloud.capture(id, key('first')));
    deepStrictEqual(points.length, disks.length);
    for (const [index, point] of points.entries()) {
      const guestWrites = index === 0 ? [[probeMessage(1, run)]] : [];
      await expectContent(await cloud.open(point), ...content[index] ?? [], ...guestWrites);
    }
    return points;
  }, 'read');
  await step('start it again and read only what changed', async () => {
    await twice(() => cloud.start(id));
    await awaitBoot(suite, id, 2);
    const [point] = await cloud.capture(id, key('second'));
    const changes = await cloud.open(point as DiskPoint, first[0]);
    await expectContent(changes, ...content[0] ?? [], [probeMessage(2, run)]);
    ok((await Array.fromAsync(changes.ranges())).every(({ offset }) => offset > 0),
      'the unchanged boot sector is reported as changed');
  }, 'read-changes');
  await step('run the probes', () =>
    suite.probes.runExperiments({ cloud, key, vm: launched, prepared, captured: first }));
  await step('revoke the launch', async () => {
    await twice(() => cloud.revoke(prepared));
    deepStrictEqual(await cloud.describe(id), null);
    // Under the old key, an adapter may find the ended VM and never ask the provider.
    for (const request of [prepared, { ...prepared, key: key('late') }]) {
      const started = await cloud.launch(request).catch((error: unknown) => {
        // An outage or a full account would have refused any launch.
        if (isCloudError(error, 'rejected', 'not-found', 'denied')) return null;
        throw error;
      });
      ok(started === null, 'a revoked launch started a VM');
    }
  }, 'revoke');
}

async function runSteps(suite: Suite): Promise<void> {
  const { cloud, step, key, run, instanceType } = suite;
  await step('preflight', async () => {
    const vm = { instanceType, firmware: 'bios', diskBytes: [gib, gib] } as const;
    const found = [...await cloud.preflight(vm), ...await cloud.preflight(vm, 'move-out')];
    ok(found.length === 0, found.map(({ kind, detail }) => `${kind}: ${detail}`).join('; '));
  });
  const { disks, content } = await writeDisks(suite);
  await bootIsolated(suite, disks, content);
  await step('launch in the configured subnet and connect', async () => {
    const prepared = await cloud.prepare(
      { key: key('move'), instanceType, firmware: 'bios', disks: disks.slice(0, 1) });
    const { id } = await cloud.launch(prepared);
    await awaitBoot(suite, id, 1);
    await twice(() => cloud.connect(prepared));
    await sweep(cloud, run, { keepVms: true });
    deepStrictEqual((await cloud.describe(id))?.power, 'running');
  });
}

/** Stops at the first step that fails, and always ends with the sweep. */
export async function runConformance(cloud: CloudAdapter, options: ConformanceOptions):
Promise<Conformance> {
  const steps: Conformance['steps'][number][] = [];
  const [startedAtMs, probes] = [Date.now(), new Probes(cloud.probes())];
  const step: Step = async (name, action, settles) => {
    const startMs = performance.now();
    const record = (error: Error | null): void => {
      const durationMs = Math.round(performance.now() - startMs);
      steps.push({ name, passed: error === null, detail: error?.message ?? '', durationMs });
      if (settles !== undefined) probes.stepEnded(settles, durationMs, error);
    };
    const result = await action().catch((error: Error) => {
      record(error);
      throw error;
    });
    record(null);
    return result;
  };
  const { run } = options;
  const key = (name: string): CloudKey => ({ run, name });
  // A failed step is in `steps`.
  await Promise.allSettled([runSteps({ ...options, cloud, step, probes, key })]);
  // Cancelling the suite must not cancel its clean-up.
  const uncancelled = cloud.withSignal(new AbortController().signal);
  await Promise.allSettled([step('remove everything', () => sweep(uncancelled, run))]);
  const results = probes.results();
  const passed = steps.every((one) => one.passed)
    && results.every(({ verdict }) => verdict !== 'refuted');
  return { passed, steps, probes: results, workerVersion: version, startedAtMs };
}
