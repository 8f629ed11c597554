/** Repositories on real servers (SeaweedFS, Azurite), also behind a proxy that misbehaves. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { startAzureStore, startS3Store, type ObjectStore } from '../../../lab/stores/object-store.ts';
import { Repository } from '../../../lib/repository/repository.ts';
import {
  accepted, commitWrite, described, directoryRepository, expireAnnouncements, main, mib, noise,
  openWriter, readPoint, sha256,
} from '../../repository/fixtures.ts';
import { runRandomHistory } from '../../repository/random-history.ts';

type Fault = 'throttle' | 'lose-answer' | 'ignore-create-only';

/** Applies `faults` to the next writes, one each. It keeps the Host header, which is signed. */
async function faultyProxy(endpoint: string) {
  const faults: Fault[] = [];
  const { port, pathname } = new URL(endpoint);
  const proxy = createServer((incoming, outgoing) => {
    const { method, url: path, headers } = incoming;
    const fault = method === 'PUT' ? faults.shift() : undefined;
    if (fault === 'throttle') {
      incoming.resume().on('end', () => outgoing.writeHead(503).end('SlowDown'));
      return;
    }
    incoming.pipe(request({ host: '127.0.0.1', port, method, path, headers }, (answer) => {
      const status = answer.statusCode ?? 500;
      if (fault === undefined || (fault === 'ignore-create-only' && status < 400)) {
        answer.pipe(outgoing.writeHead(status, answer.headers));
        return;
      }
      answer.resume();
      if (fault === 'lose-answer') outgoing.destroy();
      else outgoing.writeHead(200, { etag: '"0"' }).end();
    }).on('error', () => outgoing.destroy()));
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  onTestFinished(() => { proxy.close().closeAllConnections(); });
  const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  return { faults, endpoint: `http://${address}${pathname.replace(/\/$/, '')}` };
}

describe.each([['S3', startS3Store], ['Azure Blob', startAzureStore]])('on %s', (_name, start) => {
  const directory = mkdtempSync(join(tmpdir(), 'novacron-store-'));
  let store: ObjectStore;
  let count = 0;
  beforeAll(async () => { store = await start({ directory }); });
  afterAll(async () => {
    await store?.stop();
    rmSync(directory, { recursive: true, force: true });
  });

  async function behindProxy() {
    const { faults, endpoint } = await faultyProxy(store.access.endpoint);
    const access = { ...store.access, endpoint, url: `${store.access.url}-${count += 1}` };
    return { faults, access, repository: new Repository(access) };
  }

  it('every point of a random history restores byte for byte (seed 2)', async () => {
    const repository = new Repository(store.access);
    expect(await repository.check({ create: true })).toEqual({ created: true, format: 2 });
    const { verified } = await runRandomHistory(repository, { seed: 2, stepCount: 80 });
    expect(verified).toBeGreaterThan(2);
  });

  it('a store that ignores create-only writes is refused', async () => {
    const { faults, repository } = await behindProxy();
    faults.push(...Array<Fault>(9).fill('ignore-create-only'));
    await expect(repository.check({ create: true })).rejects
      .toMatchObject({ code: 'repository/refused', detail: expect.stringContaining('create-only') });
  });

  it('wrong credentials and a missing bucket are refused, and no secret is quoted', async () => {
    const { access } = await behindProxy();
    const wrong = Buffer.from('not the secret of this store').toString('base64');
    const credentials = Object.fromEntries(Object.entries(access.credentials).map(
      ([name, value]) => [name, /secret|account_key/.test(name) ? wrong : value]));
    await expect(new Repository({ ...access, credentials }).check({ create: true })).rejects
      .toMatchObject({ code: 'repository/refused', detail: expect.not.stringContaining(wrong) });
    await expect(new Repository({ ...access, url: access.url.replace('points', 'absent') }).check())
      .rejects.toMatchObject({ code: 'repository/refused' });
  });

  it('throttling and lost answers cost no point and look like no seal', async () => {
    const { faults, repository } = await behindProxy();
    await repository.check({ create: true });
    const writer = await openWriter(repository);
    faults.push('throttle', 'throttle', 'lose-answer', 'throttle');
    const first = await commitWrite(writer, 0, noise(1, 20 * mib));
    await writer.write({ disk: 'root', sizeBytes: 32 * mib, offset: 0, data: noise(2, 4096) });
    faults.push(...Array<Fault>(50).fill('lose-answer'));
    await expect(writer.commit(described())).rejects.toMatchObject({ code: 'repository/unreachable' });
    faults.length = 0;
    const { point } = accepted(await writer.commit(described()));
    expect(await readPoint(repository, point, 0, 4096)).toEqual(noise(2, 4096));
    expect(sha256(await readPoint(repository, first, 0, 20 * mib))).toBe(sha256(noise(1, 20 * mib)));
    expect(await repository.findSeal({ ...main, fromSequence: first.sequence }))
      .toEqual({ sequence: point.sequence, seal: null });
  });

  it('of eight claimants beside a busy writer, one seals the branch', async () => {
    const { repository } = await behindProxy();
    await repository.check({ create: true });
    for (const branch of ['a', 'b', 'c', 'd', 'e']) {
      const writer = await openWriter(repository, { branch });
      let lastAccepted = 0;
      const writing = (async () => {
        for (let beat = await writer.heartbeat(); beat.outcome === 'accepted'; beat = await writer.heartbeat()) {
          lastAccepted = beat.sequence;
          // Slows down, since a claim gives up on a writer that always outruns it.
          await new Promise((resolve) => { setTimeout(resolve, 100 * beat.sequence); });
        }
      })();
      const claims = await Promise.all(Array.from({ length: 8 }, (_, n) =>
        repository.seal({ vm: 'db', branch, seal: { successor: `s${n}`, epoch: 2 } })));
      await writing;
      expect(claims.filter(({ won }) => won)).toHaveLength(1);
      expect(new Set(claims.map((claim) => claim.branch.seal?.successor)).size).toBe(1);
      expect(claims[0]?.branch.head.sequence).toBeGreaterThan(lastAccepted);
    }
  });
});

it('every point of five long random histories restores byte for byte (seeds 3 to 7)', async () => {
  const { repository, directory } = await directoryRepository();
  const all = [];
  for (let seed = 3; seed <= 7; seed += 1) {
    all.push(await runRandomHistory(repository,
      { seed, stepCount: 200, afterKill: () => expireAnnouncements(directory) }));
  }
  console.log(JSON.stringify(all));
  expect(all.some(({ merged, deleted }) => merged > 0 && deleted > 0)).toBe(true);
}, 1_200_000);
