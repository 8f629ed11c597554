/** The GCP adapter's uploads, their cost, and its exports. */
import { randomBytes } from 'node:crypto';
import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { deflatePiece } from '../../../../cloud-adapters/gcp/archive.ts';
import { sweep } from '../../../../cloud-adapters/index.ts';
import { nameOf } from '../../../../cloud-adapters/naming.ts';
import { patchedDisk } from '../../../../cloud-adapters/probe-disk.ts';
import type { Patch } from '../../../../cloud-adapters/probe-disk.ts';
import type { DiskPoint } from '../../../../contracts/cloud/adapter.ts';
import { gib, kib, mib } from '../../../../contracts/units.ts';
import { readAt, writeAt } from '../../../../lab/cloud/disk-files.ts';
import { gcpStage, inZone, key, realError } from '../../../support/gcp-stage.ts';

const patch = (offset: number, length: number): Patch => ({ offset, data: randomBytes(length) });
const named = (name: unknown) => ({ ...key, name: String(name) });

async function uploadStage() {
  const stage = await gcpStage();
  const { cloud, adapter, prepare } = stage;
  return {
    ...stage,
    write: (name: unknown, rounds: Patch[][], parent?: DiskPoint) =>
      adapter.write({ key: named(name), source: patchedDisk(gib, ...rounds), parent }),
    async expectContent(point: DiskPoint, rounds: Patch[][], offset = 0) {
      const prepared = await prepare([point], point.id);
      const [file] = cloud.diskFiles((await adapter.launch(prepared)).id);
      expect(readAt(file!, offset, 16 * mib).equals(await patchedDisk(gib, ...rounds).read(offset, 16 * mib))).toBe(true);
      await adapter.revoke(prepared);
    },
  };
}

describe('uploads', () => {
  it('bills about one copy for a standby with a busy spot, and one more for a drill', async () => {
    const { cloud, adapter, write, expectContent } = await uploadStage();
    const rounds = [[patch(0, 16 * mib)]];
    let point = await write('full', rounds);
    for (let round = 1; round <= 30; round += 1) {
      const parent = point;
      rounds.push([patch(mib + round * 4 * kib, 4 * kib)]);
      point = await write(round, rounds, parent);
      await adapter.remove(parent);
    }
    const copies = async (): Promise<number> => await cloud.billedBytes() / (16 * mib);
    expect(await copies()).toBeLessThan(1.5);
    cloud.advanceClock(7 * 86_400_000);
    expect(await copies()).toBeCloseTo(1, 2);
    await expectContent(point, rounds);
    expect(await copies()).toBeCloseTo(2, 0);
  });

  it('bills less than 1.5 copies for a small change in every block', async () => {
    const { cloud, adapter, write } = await uploadStage();
    const rounds = [[patch(0, 8 * mib)], [patch(0, 9), patch(4 * mib, 9)]];
    const parent = await write('full', rounds.slice(0, 1));
    await write('round', rounds, parent);
    await adapter.remove(parent);
    expect(await cloud.billedBytes() / (8 * mib)).toBeLessThan(1.5);
  });

  it('removes a backlog with a few requests for each point', async () => {
    const { cloud, adapter, write } = await uploadStage();
    const rounds: Patch[][] = [];
    let point: DiskPoint | undefined;
    for (let round = 0; round < 30; round += 1) {
      rounds.push([patch((round % 8) * 128 * mib + round * 64 * kib, 9)]);
      point = await write(round, rounds, point);
    }
    const before = cloud.requests.length;
    await sweep(adapter, key.run);
    expect((cloud.requests.length - before) / rounds.length).toBeLessThan(12);
    expect(cloud.leftovers()).toEqual([]);
  });

  it('keeps the content of any rounds while others are removed at once', () => {
    const change = fc.tuple(fc.nat(6 * mib), fc.constantFrom(1, 70 * kib, 600 * kib, 3 * mib));
    return fc.assert(fc.asyncProperty(fc.array(change, { minLength: 6, maxLength: 6 }), fc.nat(5), async (changes, kept) => {
      const { cloud, adapter, write, expectContent } = await uploadStage();
      // They lie around the border of two pages of the manifest.
      const rounds = changes.map(([offset, length]) => [patch(124 * mib + offset, length)]);
      const points: DiskPoint[] = [];
      for (const index of rounds.keys()) points.push(await write(index, rounds.slice(0, index + 1), points.at(-1)));
      const removeOthers = () => Promise.all(points.toSpliced(kept, 1).map((point) => adapter.remove(point)));
      await removeOthers().then(removeOthers);
      await expectContent(points[kept]!, rounds.slice(0, kept + 1), 120 * mib);
      await adapter.remove(points[kept]!);
      expect(cloud.leftovers().filter((name) => name.startsWith('object'))).toEqual([]);
    }), { numRuns: 4, endOnFailure: true });
  });

  it('discards a failed round, and goes on from its parent', async () => {
    const { cloud, adapter, write, expectContent, failOnce } = await uploadStage();
    const [full, round] = [[patch(0, 5 * mib)], [patch(5 * mib, 9)]];
    const parent = await write('full', [full]);
    const before = cloud.leftovers();
    for (const used of [parent, undefined]) {
      failOnce(/objects.insert.*manifests/, realError('forbidden'));
      await expect(write('failed', [full, [patch(9, 9)]], used)).rejects.toMatchObject({ kind: 'denied' });
      await adapter.discardWrite(named('failed'), parent);
      expect(cloud.leftovers()).toEqual(before);
    }
    await expectContent(await write('next', [full, round], parent), [full, round]);
  });

  it('leaves nothing of a failed import in the standby\'s run', async () => {
    const { cloud, adapter, prepare, failOnce } = await uploadStage();
    const point = await adapter.write({ key: { run: 'standby', name: '' }, source: patchedDisk(gib, [patch(0, 9)]) });
    const before = cloud.leftovers();
    failOnce(/disks.insert/, realError('QUOTA_EXCEEDED'));
    await expect(prepare([point])).rejects.toMatchObject({ kind: 'quota' });
    await sweep(adapter, key.run);
    expect(cloud.leftovers()).toEqual(before);
  });

  it('composes a disk that needs three levels', async () => {
    const { cloud, adapter, prepare } = await uploadStage();
    const last = patch(129 * gib - 9, 9);
    const point = await adapter.write({ key, source: patchedDisk(129 * gib, [last]) });
    const { id } = await adapter.launch(await prepare([point]));
    expect(readAt(cloud.diskFiles(id)[0]!, last.offset, 9)).toEqual(last.data);
  });

  it('continues a point of release 0.2.0', async () => {
    const { cloud, adapter, write, upload, expectContent } = await uploadStage();
    const name = nameOf('novacron', key, 'write');
    const rounds = [[patch(124 * mib, 4 * mib), patch(128 * mib, 4 * mib)], [patch(125 * mib, 9)]];
    const pieces = await Promise.all(rounds[0]!.map(async ({ offset, data }) => {
      const piece = `pieces/${name}/${offset / data.length}.${crc32(data)}`;
      await upload(piece, await deflatePiece(data));
      return piece;
    }));
    await upload(`points/${name}`, Buffer.from(key.name));
    await upload(`manifests/${name}`, Buffer.from(JSON.stringify(pieces)));
    const parent = { kind: 'point', id: `points/${name}`, run: key.run, sizeBytes: gib } as const;
    const point = await write('round', rounds, parent);
    await adapter.remove(parent);
    expect(cloud.leftovers().filter((object) => object.includes(name))).toHaveLength(1);
    await expectContent(point, rounds, 120 * mib);
  });

  it('finishes a round that release 0.2.0 began', async () => {
    const { cloud, adapter, write, upload, expectContent } = await uploadStage();
    const [full, begun] = ['full', 'round'].map((name) => nameOf('novacron', named(name), 'write'));
    const rounds = [[], [patch(mib, 9), patch(5 * mib, 9)]];
    const block = Buffer.from(await patchedDisk(gib, ...rounds).read(0, 4 * mib));
    await upload(`points/${full}`, Buffer.from('full'));
    await upload(`manifests/${full}`, Buffer.from('[]'));
    await upload(`pieces/${begun}/0.${crc32(block)}`, await deflatePiece(block));
    const parent = { kind: 'point', id: `points/${full}`, run: key.run, sizeBytes: gib } as const;
    await expectContent(await write('round', rounds, parent), rounds);
    await sweep(adapter, key.run);
    expect(cloud.leftovers()).toEqual([]);
  });
});

describe('exports', () => {
  async function exportStage() {
    const stage = await gcpStage();
    const sent: { operation: string; body: any }[] = [];
    const couldSend = new Set<boolean>();
    const bodies = (name: string) => sent.filter(({ operation }) => operation === name).map(({ body }) => body);
    stage.cloud.faults.onRequest = (operation, { body }) => {
      if (/^(instances|disks)\.(insert|attachDisk)/.test(operation)) sent.push({ operation, body: JSON.parse(String(body)) });
      if (operation === 'objects.upload') couldSend.add(stage.cloud.canSendOut(bodies('instances.insert').at(-1).name));
      return undefined;
    };
    const expectExport = async (vm: string, content: Buffer): Promise<DiskPoint> => {
      const [point] = await stage.adapter.capture(vm, key);
      expect(content.equals(await (await stage.adapter.open(point!)).read(0, content.length))).toBe(true);
      return point!;
    };
    return { ...stage, bodies, couldSend, expectExport };
  }
  const content = randomBytes(9);

  it('gives a blocked exporter a read-only clone after its boot', async () => {
    const { cloud, adapter, foreignVm, bodies, couldSend, expectExport } = await exportStage();
    const large = randomBytes(40 * mib);
    const vm = await foreignVm(large, 2 * gib);
    const first = await expectExport(vm, large).finally(() =>
      expect(bodies('instances.insert')).toMatchObject([{ disks: [{ boot: true }], scheduling: { automaticRestart: false } }]));
    expect(bodies('instances.attachDisk')).toMatchObject([{ mode: 'READ_ONLY' }]);
    expect([...couldSend]).toEqual([false]);
    expect(cloud.leftovers().filter((name) => /^(instances|disks|snapshots)/.test(name))).toEqual([]);

    writeAt(cloud.diskFiles(vm)[0]!, 2 * gib - 9, content);
    await adapter.stop(vm, false);
    const stoppedAt = cloud.requests.length;
    const [last] = await adapter.capture(vm, named('last'));
    expect(cloud.requests.slice(stoppedAt).filter((name) => /snapshots|delete|firewalls.insert/.test(name))).toEqual([]);
    const changes = await adapter.open(last!, first);
    expect(changes.ranges()).toEqual([{ offset: 2 * gib - 4 * mib, length: 4 * mib }]);
    expect(await changes.read(2 * gib - 9, 9)).toEqual(content);
    await sweep(adapter, key.run);
    expect(cloud.leftovers()).toEqual([]);
  });

  it('works with the role of release 0.2.0', async () => {
    const { cloud, adapter, foreignVm, bodies, expectExport } = await exportStage();
    cloud.faults.deniedPermissions = ['compute.instances.attachDisk', 'compute.projects.get', 'storage.buckets.get'];
    const vm = await foreignVm(content);
    expect(await adapter.preflight((await adapter.describe(vm))!, 'move-out')).toEqual([]);
    await expectExport(vm, content);
    expect(bodies('instances.insert')).toMatchObject([{ disks: [{ boot: true }, { mode: 'READ_ONLY' }] }]);
  });

  it('reads a Hyperdisk through a snapshot', async () => {
    const { cloud, adapter, foreignVm, bodies, expectExport } = await exportStage();
    cloud.faults.gcp.foreignVm = { machineType: 'n4-standard-2', diskType: 'hyperdisk-balanced' };
    await expectExport(await foreignVm(content), content);
    expect(bodies('disks.insert')).toMatchObject([{ type: expect.stringMatching(/pd-ssd$/), sourceSnapshot: expect.any(String) }]);
    await sweep(adapter, key.run);
    expect(cloud.leftovers()).toEqual([]);
  });

  it('spends spare quota on speed, and does without it once it is taken', async () => {
    const { cloud: { faults }, foreignVm, bodies, expectExport } = await exportStage();
    faults.gcp.quotas.SSD_TOTAL_GB = 2_000;
    const record = faults.onRequest;
    faults.onRequest = (operation, request) => {
      if (operation === 'instances.insert') faults.vcpuQuota = 4;
      return record(operation, request);
    };
    await expectExport(await foreignVm(content, 16 * gib), content);
    expect(bodies('instances.insert').map(({ machineType }) => machineType.split('/').at(-1))).toEqual(['e2-highcpu-8', 'e2-standard-2']);
    expect(bodies('disks.insert').map(({ sizeGb }) => sizeGb)).toEqual(['475', '16']);
  });

  it('repeats an upload that fails once, and gives up after two exporters', async () => {
    const { cloud, adapter, foreignVm, failOnce, expectExport } = await exportStage();
    const vm = await foreignVm(content);
    failOnce(/objects.upload/, { status: 200, html: '<html>' });
    await expectExport(vm, content);
    cloud.faults.onRequest = (operation) => (operation === 'objects.upload' ? { error: realError('410'), when: 'before' } : undefined);
    await expect(adapter.capture(vm, named(2))).rejects.toMatchObject({ kind: 'rejected', detail: expect.stringContaining('answered 410') });
    await sweep(adapter, key.run);
    expect(cloud.leftovers()).toEqual([]);
  });

  it('lets a startup script contact no server but its own test cloud', async () => {
    const [{ api }, other] = [await gcpStage(), await gcpStage()];
    const value = `import socket\nsocket.socket().connect(('127.0.0.1', ${new URL(other.cloud.config.endpoint!).port}))`;
    await api('POST', `${inZone}/instances`, {
      name: 'script', machineType: 'e2-micro', networkInterfaces: [{ subnetwork: 'vms' }],
      disks: [{ initializeParams: { sourceImage: 'projects/debian-cloud/global/images/family/debian-13' } }],
      metadata: { items: [{ key: 'startup-script', value }] },
    });
    expect((await api('GET', `${inZone}/instances/script/serialPort`)).contents).toContain('no route to 127.0.0.1');
  });
});
