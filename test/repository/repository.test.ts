/** novacron-replica on a directory store: what it promises, and how it fails. */
import { once } from 'node:events';
import {
  globSync, readFileSync, renameSync, rmSync, statSync, truncateSync, writeFileSync,
} from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { getPriority, setPriority } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { currentBranch } from '../../contracts/recovery/repository.ts';
import { runCommand } from '../../lab/command.ts';
import { pollUntil } from '../../lib/poll.ts';
import { ReplicaProcess } from '../../lib/repository/replica-process.ts';
import { Repository } from '../../lib/repository/repository.ts';
import {
  accepted, commitWrite, described, directoryRepository, main, mib, noise,
  openWriter, readPoint, scratch, sha256,
} from './fixtures.ts';
import { runSimulatedHistory } from './random-history.ts';

const coded = (code: string, detail = '') => ({ code, detail: expect.stringContaining(detail) });
const logPath = (directory: string, sequence: number): string =>
  join(directory, 'vms/db/branches/main/log', `${sequence}`.padStart(16, '0'));
const keepNothing = { vm: 'db', retention: [{ everyMs: 0, keepMs: 0 }], sweep: true };

function flip(path: string, at: number): void {
  const bytes = readFileSync(path);
  bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
  writeFileSync(path, bytes);
}

function rawImage(data: Buffer, sizeBytes = 32 * mib) {
  const path = join(scratch(), 'disk');
  writeFileSync(path, data);
  truncateSync(path, sizeBytes);
  return { path, format: 'raw' } as const;
}

it('restores every point of a random history byte for byte (seed 1)', async () => {
  const counts = await runSimulatedHistory({ seed: 1, stepCount: 160 });
  expect(counts.verified).toBeGreaterThan(2);
}, 400_000);

describe('opening', () => {
  it('refuses another key, a later format, and a store whose marker is lost', async () => {
    const { repository, access, directory } = await directoryRepository();
    await commitWrite(await openWriter(repository), 0, Buffer.from('plain text '.repeat(4096)));
    for (const path of globSync(join(directory, 'vms/*/*/*/log/*'))) {
      expect(readFileSync(path, 'latin1')).not.toMatch(/plain text|crash/);
    }
    const stranger = new Repository({ ...access, key: '0'.repeat(64) });
    await expect(stranger.check({ create: true })).rejects.toMatchObject(coded('repository/key'));
    await expect(openWriter(stranger)).rejects.toMatchObject(coded('repository/key'));
    writeFileSync(join(directory, 'novacron-repository'), '{"format":3}');
    await expect(repository.listVms()).rejects.toMatchObject(coded('repository/refused', 'format 3'));
    rmSync(join(directory, 'novacron-repository'));
    await expect(stranger.check({ create: true })).rejects.toMatchObject(coded('repository/damaged'));
  });

  it('asks the given endpoint of a gs:// location, with the given token', async () => {
    const requests: unknown[] = [];
    const server = createServer(({ url, headers }, answer) => {
      requests.push([decodeURIComponent(url ?? ''), headers.authorization]);
      answer.writeHead(404).end();
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    onTestFinished(() => void server.close());
    const repository = new Repository({
      url: 'gs://points/east', endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
      key: '0'.repeat(64), credentials: { google_bearer_token: 'token' },
    });
    await expect(repository.check()).rejects.toMatchObject(coded('repository/refused', 'no repository'));
    expect(requests).toEqual([['/points/east/novacron-repository', 'Bearer token']]);
  });

  it.each([
    { region: 'us-east-1\n' }, { endpoint: 'http://127.0.0.1:1/a b' },
    { credentials: { aws_access_key_id: 'id\n', aws_secret_access_key: 'secret' } },
    { url: 'gs://points/east', credentials: { google_bearer_token: 'to\nken' } },
  ])('reports settings that no request can carry: %j', async (change) => {
    const repository = new Repository({
      url: 's3://points/east', endpoint: 'http://127.0.0.1:1', key: '0'.repeat(64),
      credentials: { aws_access_key_id: 'id', aws_secret_access_key: 'secret' }, ...change,
    });
    await expect(repository.check()).rejects.toMatchObject(coded('input/invalid', 'line breaks'));
  });

  it('refuses a store that rejects its writes as bad requests, instead of calling it unreachable', async () => {
    const server = createServer(({ method, url }, answer) => {
      if (url?.includes('list-type') === true) answer.end('<ListBucketResult/>');
      else answer.writeHead(method === 'PUT' ? 400 : 404).end('invalid uploadType');
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    onTestFinished(() => void server.close());
    const repository = new Repository({
      url: 'gs://points/east', endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
      key: '0'.repeat(64), credentials: { google_bearer_token: 'token' },
    });
    await expect(repository.check({ create: true })).rejects
      .toMatchObject(coded('repository/refused', 'invalid uploadType'));
  });

  it('refuses a name that is no single path segment', async () => {
    const { repository } = await directoryRepository();
    await expect(repository.listBranches('a/b')).rejects.toMatchObject(coded('input/invalid'));
  });
});

describe('a branch', () => {
  it('has one winner among claimants, and its writer learns of the seal', async () => {
    const { repository } = await directoryRepository();
    const writer = await openWriter(repository);
    const point = await commitWrite(writer, 0, noise(1, 8192));
    const claim = (successor: string, afterSequence = point.sequence) =>
      repository.seal({ ...main, afterSequence, seal: { successor, epoch: 2 } });
    expect(await claim('late', point.sequence - 1)).toMatchObject({ won: false, branch: { seal: null } });
    const claims = await Promise.all(['a', 'b', 'c', 'd'].map((name) => claim(name)));
    const winners = claims.filter(({ won }) => won);
    expect(winners).toHaveLength(1);
    const successor = winners[0]?.branch.seal?.successor ?? '';
    expect((await claim(successor)).won).toBe(true);
    const sealed = { outcome: 'sealed', seal: { successor } };
    expect(await writer.commit(described())).toMatchObject(sealed);
    expect(await repository.openWriter({ ...main, epoch: 9, spoolDirectory: scratch() }))
      .toMatchObject(sealed);
    expect(await repository.findSeal({ ...main, fromSequence: 2 })).toMatchObject({ seal: { successor } });
    await repository.createBranch({ vm: 'db', branch: successor, epoch: 2, parent: point });
    await repository.createBranch({ vm: 'db', branch: 'z', epoch: 3, parent: point, salvage: true });
    expect(currentBranch(await repository.listBranches('db'))?.branch).toBe(successor);
  });

  it('passes to a later writer, and never back to a lower epoch', async () => {
    const { repository } = await directoryRepository();
    const first = await openWriter(repository);
    await openWriter(repository, { epoch: 2 });
    const superseded = { outcome: 'superseded', epoch: 2 };
    expect(await first.commit(described())).toEqual(superseded);
    expect(await repository.openWriter({ ...main, epoch: 1, spoolDirectory: scratch() }))
      .toEqual(superseded);
  });

  it('lists points by time, without heartbeats', async () => {
    const { repository } = await directoryRepository();
    const writer = await openWriter(repository);
    for (const capturedAtMs of [10, 20, 30]) {
      await writer.commit(described({ capturedAtMs }));
      await writer.heartbeat();
    }
    const times = async (query: object) =>
      (await repository.listPoints({ ...main, ...query })).map((one) => [one.capturedAtMs, one.sequence]);
    expect(await times({})).toEqual([[30, 7], [20, 5], [10, 3]]);
    expect(await times({ capturedUntilMs: 29, countMax: 1 })).toEqual([[20, 5]]);
    expect(await times({ capturedUntilMs: 9 })).toEqual([]);
  });

  it('keeps pinned points and parents through retention and deletion', async () => {
    const { repository, directory } = await directoryRepository();
    const writer = await openWriter(repository);
    const point = await commitWrite(writer, 0, noise(1, 20 * mib));
    const later = await commitWrite(writer, 0, noise(2, 4096));
    await repository.pin({ point, holder: 'drill', ttlMs: 3_600_000 });
    await repository.seal({ ...main, seal: { successor: 'next', epoch: 2 } });
    const next = { vm: 'db', branch: 'next', sequence: 1 };
    await repository.createBranch({ ...next, epoch: 2, parent: point });
    await repository.unpin({ vm: 'db', holder: 'drill' });
    await expect(repository.deleteBranch(main)).rejects.toMatchObject(coded('input/invalid', 'pinned'));
    await pollUntil(async () => (await repository.maintain(keepNothing)).deletedCount > 0, { timeoutMs: 10_000 });
    await expect(repository.pin({ point: later, holder: 'drill', ttlMs: 1 }))
      .rejects.toMatchObject(coded('repository/no-point'));
    expect(sha256(await readPoint(repository, next, 0, 20 * mib))).toBe(sha256(noise(1, 20 * mib)));
    await repository.deleteBranch(next);
    await repository.deleteBranch(main);
    expect(await repository.listBranches('db')).toEqual([]);
    expect(globSync(join(directory, 'vms/db/branches/*/*/*'))).toHaveLength(2);
  });
});

describe('a writer', () => {
  it('keeps its draft through an outage, and writes nothing into an unmounted directory', async () => {
    const { repository, directory } = await directoryRepository();
    const writer = await openWriter(repository);
    await writer.write({ disk: 'root', sizeBytes: mib, offset: 0, data: noise(1, 8192) });
    renameSync(directory, `${directory}.away`);
    await expect(writer.commit(described())).rejects.toMatchObject(coded('repository/unreachable'));
    await expect(writer.heartbeat()).rejects.toMatchObject(coded('repository/unreachable'));
    expect(statSync(directory, { throwIfNoEntry: false })).toBeUndefined();
    renameSync(`${directory}.away`, directory);
    const { point } = accepted(await writer.commit(described()));
    expect(await readPoint(repository, point, 0, 8192)).toEqual(noise(1, 8192));
  });

  it('makes no point of a capture that overflowed the spool, and sends nothing twice', async () => {
    const { repository } = await directoryRepository();
    const writer = await openWriter(repository, { spoolBytesMax: 10 * mib });
    const capture = { disk: 'root', source: rawImage(noise(1, 24 * mib)), bitmap: null };
    await expect(writer.capture({ ...capture, upload: false }))
      .rejects.toMatchObject(coded('repository/spool-full'));
    await expect(writer.commit(described())).rejects.toMatchObject(coded('input/invalid', 'root'));
    await writer.capture({ ...capture, upload: true });
    const { point } = accepted(await writer.commit(described()));
    expect((await writer.traffic()).uploadedBytes).toBeLessThan(24.2 * mib);
    expect(sha256(await readPoint(repository, point, 0, 24 * mib))).toBe(sha256(noise(1, 24 * mib)));
  }, 120_000);
});

describe('damage', () => {
  const faults: Record<string, (path: string) => void> = {
    missing: (path) => rmSync(path),
    'cut to nothing': (path) => truncateSync(path, 0),
    'cut short': (path) => truncateSync(path, 5_000),
    'flipped in the head': (path) => flip(path, 60),
    'flipped in a frame': (path) => flip(path, 30_000),
    'flipped in the table': (path) => flip(path, statSync(path).size - 20),
    'replaced by its neighbour': (path) => writeFileSync(path, readFileSync(path.replace(/4$/, '3'))),
  };
  it.each(Object.keys(faults))('names an object that is %s, and spares earlier points', async (fault) => {
    const { repository, directory } = await directoryRepository();
    const writer = await openWriter(repository);
    const first = await commitWrite(writer, 0, noise(1, 65_536));
    await commitWrite(writer, 65_536, noise(2, 65_536));
    const last = await commitWrite(writer, 0, noise(3, 4096));
    faults[fault]?.(logPath(directory, 4));
    await expect(readPoint(repository, last, 0, mib))
      .rejects.toMatchObject(coded('repository/damaged', '0000000000000004'));
    expect((await repository.listPoints(main)).at(-1)?.sequence).toBe(first.sequence);
    expect(await readPoint(repository, first, 0, 65_536)).toEqual(noise(1, 65_536));
  });

  it('stops maintenance at a missing object, and lists no point behind it', async () => {
    const { repository, directory } = await directoryRepository();
    const writer = await openWriter(repository);
    for (const seed of [1, 2, 3]) await commitWrite(writer, 0, noise(seed, 4096));
    rmSync(logPath(directory, 4));
    await expect(repository.maintain(keepNothing)).rejects.toMatchObject(coded('repository/damaged', '4 is missing'));
    await expect(openWriter(repository)).rejects.toMatchObject(coded('repository/damaged', '4 is missing'));
    expect(await repository.listPoints(main)).toMatchObject([{ sequence: 3 }]);
  });
});

describe('a point', () => {
  async function twoPoints() {
    const made = await directoryRepository();
    const writer = await openWriter(made.repository);
    const first = await commitWrite(writer, 0, noise(1, 10 * mib));
    await writer.write({ disk: 'root', sizeBytes: 32 * mib, offset: mib, zeroBytes: mib });
    const second = await commitWrite(writer, 20 * mib + 4096, noise(2, 65_536));
    const content = Buffer.concat([noise(1, 10 * mib)], 32 * mib).fill(0, mib, 2 * mib);
    noise(2, 65_536).copy(content, 20 * mib + 4096);
    return { ...made, first, second, content };
  }

  it('lists its extents and changes, and patches a disk with only what differs', async () => {
    const { repository, first, second, content } = await twoPoints();
    const reader = await repository.openPoint(second);
    const extents = async (query: object) => {
      const found = [];
      for await (const { offset, length, zero } of reader.extents({ disk: 'root', ...query })) {
        found.push([offset, length, zero]);
      }
      return found;
    };
    expect(await extents({ fromOffset: 4 * mib }))
      .toEqual([[4 * mib, 6 * mib, false], [20 * mib + 4096, 65_536, false]]);
    expect(await extents({ since: first, alignBytes: mib }))
      .toEqual([[mib, mib, true], [20 * mib, mib, false]]);
    const target = rawImage(noise(1, 10 * mib));
    const patched = await reader.patch({ disk: 'root', target });
    await reader.close();
    expect(patched.changedBytes).toBe(mib + 65_536);
    expect(patched.downloadedBytes).toBeLessThan(65_536 + 25_000);
    expect(sha256(readFileSync(target.path))).toBe(sha256(content));
  });

  it('is served to QEMU, through an outage, until its socket is removed', async () => {
    const { repository, directory, second, content } = await twoPoints();
    const socketPath = join(scratch(), 'nbd');
    const { pid } = await repository.serve({ point: second, socketPath });
    const url = `nbd+unix:///root?socket=${socketPath}`;
    const part = globSync(join(directory, 'vms/db/branches/main/data/*'))[0] ?? '';
    flip(part, 100);
    await expect(runCommand(['qemu-io', '-r', '-f', 'raw', '-c', 'read 0 4k', url])).rejects.toThrow();
    flip(part, 100);
    renameSync(directory, `${directory}.away`);
    setTimeout(() => renameSync(`${directory}.away`, directory), 500);
    await runCommand(['qemu-img', 'compare', '-f', 'raw', '-F', 'raw', rawImage(content).path, url]);
    rmSync(socketPath);
    const isGone = () => statSync(`/proc/${pid}`, { throwIfNoEntry: false }) === undefined;
    expect(await pollUntil(isGone, { timeoutMs: 15_000 })).toBe(true);
  });
});

const isRoot = process.getuid?.() === 0;
if (!isRoot) console.warn('the priority of novacron-replica is skipped: root missing');

it.skipIf(!isRoot)("does not keep a runner's raised CPU priority", async () => {
  const { access } = await directoryRepository();
  const own = getPriority();
  setPriority(-10);
  const replica = new ReplicaProcess(access);
  setPriority(own);
  onTestFinished(() => replica.close());
  await expect.poll(() => getPriority(replica.pid), { timeout: 20_000 }).toBe(0);
});
