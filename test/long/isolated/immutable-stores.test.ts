/** Repositories in stores that forbid overwriting and deleting: SeaweedFS, Azurite, and proxies. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MockActivityEnvironment } from '@temporalio/testing';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { Ledger } from '../../../contracts/ownership.ts';
import { lockRiskOf } from '../../../contracts/recovery/recovery-risk.ts';
import type { RepositoryEntry } from '../../../contracts/recovery/repository.ts';
import { runCommand } from '../../../lab/command.ts';
import { listKeys, startLockedBucket } from '../../../lab/stores/locked-bucket.ts';
import { askS3, startAzureStore, startS3Store, type ObjectStore } from '../../../lab/stores/object-store.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { tryAsMaintainer } from '../../../lib/repository/maintenance-rights.ts';
import { encryptSecrets } from '../../../lib/repository/registry.ts';
import { Repository } from '../../../lib/repository/repository.ts';
import { updateServer } from '../../../lib/repository/server-control.ts';
import { maintenanceActivities } from '../../../runners/control/repository-maintenance.ts';
import { commitWrite, main, mib, noise, openWriter, readPoint, scratch, sha256 } from '../../repository/fixtures.ts';
import { azureWriteOnce, googleWriteOnce, ruleProxy } from '../../repository/rule-proxy.ts';

const dayMs = 86_400_000;
const refused = { code: 'repository/refused' };

function useStore<Store extends ObjectStore>(start: (place: { directory: string }) => Promise<Store>) {
  let [directory, store] = ['', undefined as Store | undefined];
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), 'novacron-store-'));
    store = await start({ directory });
  });
  afterAll(async () => {
    await store?.stop();
    rmSync(directory, { recursive: true, force: true });
  });
  return () => store as Store;
}

/** A whole second that lies after all earlier writes, and not after any later one. */
async function nextSecond(): Promise<number> {
  const atMs = (Math.floor(Date.now() / 1_000) + 1) * 1_000;
  await pollUntil(async () => Date.now() > atMs, { timeoutMs: 5_000 });
  return atMs;
}

async function startForGoogle(place: { directory: string }): Promise<ObjectStore> {
  const store = await startS3Store({ ...place, users: [{ name: 'anonymous', actions: ['Admin'] }] });
  return { ...store, access: { ...store.access, url: 'gs://points/lab', credentials: { bearer_token: 'lab' } } };
}

describe.each([
  ['Azure', startAzureStore, azureWriteOnce], ['Google', startForGoogle, googleWriteOnce],
])('under the write-once rules of %s', (_name, start, rules) => {
  const store = useStore(start);

  it('clocks, pins, a seal and a restore work, and deletion waits for the locks', async () => {
    // A lease of maintenance that stays would keep the next pass out for minutes.
    let isLocked = (request: string): boolean => !request.includes('maintenance');
    const endpoint = await ruleProxy(store().access.endpoint, rules((request) => isLocked(request)));
    const repository = new Repository({ ...store().access, endpoint });
    await repository.check({ create: true });
    expect(await repository.mayDelete()).toBe(false);
    await Promise.all(Array.from({ length: 20 }, () => repository.storeTimeMs()));
    const writer = await openWriter(repository);
    const point = await commitWrite(writer, 0, noise(2, 4096));
    await commitWrite(writer, 0, noise(1, 4096));
    for (const ttlMs of [1, 1, dayMs, 2 ** 53]) {
      await repository.pin({ point, holder: 'drill', ttlMs });
      await repository.pin({ point, holder: 'drill', ttlMs });
      expect(await repository.listPins('db')).toMatchObject([{ holder: 'drill' }]);
      await repository.unpin({ vm: 'db', holder: 'drill' });
      expect(await repository.listPins('db')).toEqual([]);
    }
    const maintain = async (): Promise<number> => {
      await nextSecond();
      return (await repository.maintain({ vm: 'db', retention: [{ everyMs: 0, keepMs: 0 }], sweep: true })).deletedCount;
    };
    expect(await repository.seal({ ...main, seal: { successor: 'next', epoch: 2 } })).toMatchObject({ won: true });
    const next = { vm: 'db', branch: 'next', sequence: 1 };
    // The store tells the time in seconds, and a point of the newest one's second has no age.
    await nextSecond();
    await repository.createBranch({ ...next, epoch: 2, parent: point });
    expect([await maintain(), await maintain(), await maintain()]).toEqual([0, 0, 0]);
    isLocked = () => false;
    expect(await maintain() + await maintain()).toBeGreaterThan(0);
    isLocked = () => true;
    expect(await maintain()).toBe(0);
    expect(await repository.listPins('db')).not.toContainEqual(expect.objectContaining({ holder: 'drill' }));
    expect(await readPoint(repository, next, 0, 4096)).toEqual(noise(2, 4096));
  });
});

describe('an Azure container without versions', () => {
  const store = useStore(startAzureStore);

  it('is read as it was before later points and a seal', async () => {
    const repository = new Repository(store().access);
    await repository.check({ create: true });
    const writer = await openWriter(repository);
    const point = await commitWrite(writer, 0, noise(1, 4096));
    const past = new Repository({ ...store().access, asOfMs: await nextSecond() });
    await commitWrite(writer, 0, noise(2, 4096));
    await repository.seal({ ...main, seal: { successor: 'next', epoch: 2 } });
    expect(await past.listBranches('db')).toMatchObject([{ seal: null, newest: { sequence: point.sequence } }]);
    expect(await readPoint(past, point, 0, 4096)).toEqual(noise(1, 4096));
  });
});

describe('an S3 bucket with the printed policy', () => {
  const bucket = useStore((place) => startLockedBucket(place, 2));
  const admin = (request: string, ...words: string[]) => askS3(bucket().access, null, request, ...words);
  let hosts: Repository;
  let maintenance: Repository;
  beforeAll(async () => {
    [hosts, maintenance] = [new Repository(bucket().hosts), new Repository(bucket().maintenance)];
    await maintenance.check({ create: true });
  });

  it('lets a host release a restore\'s pin, but not a snapshot', async () => {
    await hosts.check();
    const point = await commitWrite(await openWriter(hosts, { vm: 'pinned' }), 0, noise(1, 9 * mib));
    await hosts.pin({ point, holder: 'restore', ttlMs: dayMs });
    await hosts.pin({ point, holder: 'snapshot', ttlMs: 2 ** 53 });
    await hosts.unpin({ vm: 'pinned', holder: 'restore' });
    await expect(hosts.unpin({ vm: 'pinned', holder: 'snapshot' })).rejects.toMatchObject(refused);
    await expect(hosts.appendRecord({ series: 'policy', number: 1, record: {} })).rejects.toMatchObject(refused);
    expect(await maintenance.listPins('pinned')).toMatchObject([{ holder: 'snapshot' }]);
    await maintenance.unpin({ vm: 'pinned', holder: 'snapshot' });
    expect(await maintenance.listPins('pinned')).toEqual([]);
  });

  it('is checked with the credentials of maintenance', async () => {
    const { url, endpoint, key } = bucket().access;
    const secretsOf = (user: 'hosts' | 'maintenance') => encryptSecrets({ key, credentials: bucket()[user].credentials }, null);
    const check = (more: Partial<RepositoryEntry>) => tryAsMaintainer(
      { name: 'offsite', url, endpoint, region: null, retention: [], secrets: secretsOf('hosts'), ...more },
      { machine: 'the control worker', payloadKeysPath: null });
    const right = { maintenanceSecrets: secretsOf('maintenance'), lockMs: 2 * dayMs };
    expect(await check(right)).toEqual({ state: 'usable' });
    expect(await check({})).toMatchObject({ warnings: [expect.stringContaining('cannot delete')] });
    expect(await check({ ...right, secrets: right.maintenanceSecrets }))
      .toMatchObject({ warnings: [expect.stringContaining('can delete objects')] });
    expect(await check({ lockMs: dayMs })).toMatchObject({ failure: refused });
    expect(await check({ ...right, lockMs: 10 * dayMs }))
      .toMatchObject({ failure: { detail: expect.stringContaining('default retention to 15') } });
  });

  it('has its locks extended once in a round, through an outage, and never shortened', async () => {
    await commitWrite(await openWriter(hosts, { vm: 'kept' }), 0, noise(1, 9 * mib));
    let [requestCount, failuresLeft] = [0, 0];
    const repository = new Repository({ ...bucket().maintenance,
      endpoint: await ruleProxy(bucket().access.endpoint, ({ url }) => {
        requestCount += 1;
        return url?.includes('object-lock') && failuresLeft-- > 0 ? [503, 'SlowDown'] : null;
      }) });
    const keys = [...await listKeys(bucket().access, null, 'lab/vms/kept/'), 'lab/novacron-repository'];
    const lockedDays = async () => new Set(await Promise.all(keys.map(async (key) => {
      const until = /Date>(.*?)</.exec(await admin(`GET /${key}?retention=`))?.[1] ?? '';
      return Math.round((Date.parse(until) - Date.now()) / dayMs);
    })));
    await repository.extendLocks({ vm: 'kept', lockMs: dayMs });
    expect(await lockedDays()).toEqual(new Set([3]));
    await admin('PUT ?object-lock=', '--header', 'content-type: text/xml',
      '--data-binary', (await admin('GET ?object-lock=')).replace('>3<', '>6<'));
    failuresLeft = 8;
    for (const vm of ['kept', null]) await repository.extendLocks({ vm, lockMs: 4 * dayMs });
    requestCount = 0;
    expect(await repository.extendLocks({ vm: 'kept', lockMs: 4 * dayMs })).toBe(0);
    expect(requestCount).toBe(1);
    expect(await lockedDays()).toEqual(new Set([6]));
    const locks = { ...await repository.usage('kept'), lockMs: 4 * dayMs, createdAtMs: 0 };
    expect([1, 3].map((days) => lockRiskOf(locks, Date.now() + days * dayMs)?.code)).toEqual([undefined, 'repository/unlocked']);
  });

  it('has its locks extended while its retention policy is unreadable', async () => {
    await commitWrite(await openWriter(hosts, { vm: 'orphan' }), 0, noise(1, 4096));
    await maintenance.appendRecord({ series: 'policy', number: 1, record: { kind: 'unknown' } });
    const access = bucket().maintenance;
    const entry = { ...access, name: 'offsite', retention: [], lockMs: dayMs, secrets: encryptSecrets(access, null) };
    const worker = maintenanceActivities({ ledger: { listRepositories: async () => [entry] } as unknown as Ledger, payloadKeysPath: null });
    await new MockActivityEnvironment().run(async () => {
      expect((await worker.listDueVms({ repository: 'offsite', after: '' })).vms).toContain('orphan');
      await expect(worker.maintainVm({ repository: 'offsite', vm: 'orphan' })).rejects.toMatchObject({ type: 'repository/damaged' });
    });
    expect((await maintenance.usage('orphan')).lockedUntilMs).toBeGreaterThan(Date.now() + dayMs);
  });

  it('is served to a waiting reader once the server has a new endpoint', async () => {
    const point = await commitWrite(await openWriter(hosts, { vm: 'served' }), 0, Buffer.alloc(mib, 7));
    let isDenied = false;
    const endpoint = await ruleProxy(bucket().access.endpoint, () => (isDenied ? [403, 'AccessDenied'] : null));
    const [socketPath, controlPath] = [join(scratch(), 'nbd'), join(scratch(), 'control')];
    await new Repository({ ...bucket().hosts, endpoint }).serve({ point, socketPath, controlPath });
    isDenied = true;
    const read = runCommand(['qemu-io', '-r', '-f', 'raw', '-c', 'read -P 7 0 1M', `nbd+unix:///root?socket=${socketPath}`]);
    await expect.poll(() => updateServer(controlPath, null), { timeout: 30_000 }).toMatchObject(refused);
    await updateServer(controlPath, bucket().hosts);
    expect(await read).toMatch(/^read 1048576/);
    await expect.poll(() => updateServer(controlPath, null), { timeout: 30_000 }).toBeNull();
  });

  it('lists a log of several pages, now and in the past', async () => {
    const branch = { vm: 'long', branch: 'main' };
    const writer = await openWriter(hosts, branch);
    for (let count = 0; count < 3_100; count += 1) await writer.heartbeat();
    const point = await commitWrite(writer, 0, noise(1, 4096));
    const past = new Repository({ ...bucket().hosts, asOfMs: await nextSecond() });
    await writer.heartbeat();
    expect(await hosts.findSeal(branch)).toMatchObject({ sequence: point.sequence + 1 });
    expect(await past.findSeal(branch)).toMatchObject({ sequence: point.sequence });
    expect(await readPoint(past, point, 0, 4096)).toEqual(noise(1, 4096));
  });

  it('is read as it was before its objects were overwritten and deleted', async () => {
    const writer = await openWriter(hosts);
    const point = await commitWrite(writer, 0, noise(1, 20 * mib));
    await hosts.pin({ point, holder: 'gone', ttlMs: dayMs });
    await nextSecond();
    await maintenance.unpin({ vm: 'db', holder: 'gone' });
    const past = new Repository({ ...bucket().hosts, asOfMs: await nextSecond() });
    await commitWrite(writer, 0, noise(2, mib));
    await hosts.seal({ ...main, seal: { successor: 'next', epoch: 2 } });
    for (const key of [...await listKeys(bucket().access, null, 'lab/vms/db/'), 'lab/novacron-repository']) {
      await admin(`PUT /${key}`, '--data', 'other');
      await admin(`DELETE /${key}`);
    }
    await expect(hosts.check()).rejects.toMatchObject(refused);
    await past.check();
    expect(await past.listVms()).toContain('db');
    expect(await past.listBranches('db')).toMatchObject([{ seal: null, newest: { sequence: point.sequence } }]);
    await past.pin({ point, holder: 'restore', ttlMs: dayMs });
    expect(await past.listPins('db')).toEqual([]);
    expect(sha256(await readPoint(past, point, 0, 20 * mib))).toBe(sha256(noise(1, 20 * mib)));
    await expect(openWriter(past)).rejects.toMatchObject({ ...refused, detail: expect.stringContaining('read-only') });
  });
});
