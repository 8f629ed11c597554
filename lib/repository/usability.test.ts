import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { defaultRetention } from '../../contracts/recovery/repository.ts';
import { encryptSecrets, repositoryOf } from './registry.ts';
import { markDirectory, tryRepository } from './usability.ts';

const root = mkdtempSync(join(tmpdir(), 'novacron-usability-'));
afterAll(() => rmSync(root, { recursive: true }));

const entryAt = (folder: string, key = 'a') => ({
  name: 'offsite', url: `file://${join(root, folder)}`, endpoint: null, region: null, retention: [...defaultRetention],
  secrets: encryptSecrets({ key: key.repeat(64), credentials: {} }, null),
});
async function created(folder: string, key?: string) {
  await repositoryOf(entryAt(folder, key), null).check({ create: true });
  return entryAt(folder, key);
}
async function tried(folder: string, mark?: string): Promise<string> {
  const verdict = await tryRepository(entryAt(folder), { machine: 'h2', payloadKeysPath: null, mark });
  return verdict.state === 'failed' ? verdict.failure.detail.replace(root, '') : verdict.state;
}

it('names the machine and the cause', async () => {
  await Promise.all([created('good'), created('foreign', 'b')]);
  mkdirSync(join(root, 'unmounted'));
  expect(await Promise.all(['good', 'absent', 'unmounted', 'foreign'].map((folder) => tried(folder)))).toEqual([
    'usable', 'h2 has no such directory: /absent', 'h2 finds no repository in /unmounted',
    'h2 has another repository in /foreign']);
  expect(readdirSync(join(root, 'unmounted'))).toEqual([]);
});

it('tells a copy from the directory itself, and removes old marks', async () => {
  const entry = await created('original');
  cpSync(join(root, 'original'), join(root, 'copy'), { recursive: true });
  writeFileSync(join(root, 'original/probes', `mark-1000-${'0'.repeat(36)}`), '');
  const mark = await markDirectory(entry);
  expect(readdirSync(join(root, 'original/probes'))).toEqual([mark]);
  expect(await tried('original', mark)).toBe('usable');
  expect(await tried('copy', mark)).toBe('h2 has another repository in /copy: the directory is not shared');
});

it('gives up on a store that never answers, without calling it failed', async () => {
  const server = createServer((socket) => socket.on('error', () => undefined).resume()).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const credentials = { aws_access_key_id: 'id', aws_secret_access_key: 'secret' };
  const entry = {
    ...entryAt(''), url: 's3://bucket', region: 'test', endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    secrets: encryptSecrets({ key: 'a'.repeat(64), credentials }, null),
  };
  expect(await tryRepository(entry, { machine: 'h2', payloadKeysPath: null }, 200))
    .toEqual({ state: 'not-checked', reason: 'no answer from s3://bucket in 0.2 s' });
});
