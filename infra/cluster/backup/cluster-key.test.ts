import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { afterAll, expect, it } from 'vitest';
import { layoutOf } from '../machine.ts';
import { decrypt, encrypt, keyFor } from './cipher.ts';
import { clusterKeyPath, ensureClusterKey, readClusterKeys, withNewKey, writeClusterKeys } from './cluster-key.ts';
import { keyWrapper } from './key-wrapping.ts';

const dir = mkdtempSync(join(tmpdir(), 'novacron-key-'));
afterAll(() => rmSync(dir, { recursive: true }));
const layout = { ...layoutOf(null), etc: dir };
const path = clusterKeyPath(layout);

function hook(script: string) {
  writeFileSync(join(dir, 'hook'), `#!/bin/sh\ncd ${dir}\n${script}\n`, { mode: 0o700 });
  return { kind: 'hook', programPath: join(dir, 'hook') } as const;
}

it('opens old backups after a rotation and through a hook, and survives a faulty hook', async () => {
  const { key: first } = await ensureClusterKey(layout, null);
  const old = join(dir, 'old.backup');
  writeFileSync(old, await buffer(encrypt(Readable.from([Buffer.from('old')]), first)));
  const open = async () => String(await buffer(decrypt(old, await keyFor(old, (await readClusterKeys(path)).keys))));
  await writeClusterKeys(layout, withNewKey(await readClusterKeys(path)));
  const [rotated, plain] = [await readClusterKeys(path), readFileSync(path, 'utf8')];
  expect((await ensureClusterKey(layout, null)).key).not.toEqual(first);
  expect(await open()).toBe('old');

  for (const [script, reason] of [['cat', 'the key itself'], ['echo x', 'other bytes'], ['echo denied >&2; exit 3', 'failed (3): denied'],
    [': ${VITEST?is not inherited}', 'is not inherited']] as const) {
    await expect(writeClusterKeys(layout, { ...rotated, wrapper: hook(script) })).rejects.toThrow(reason);
    expect(readFileSync(path, 'utf8')).toBe(plain);
  }
  execFileSync('openssl', ['rand', '-hex', '-out', join(dir, 'kms'), '32']);
  const wrapper = hook('[ $1 = wrap ] && way=-e || way=-d; exec openssl enc $way -aes-256-cbc -pbkdf2 -pass file:kms');
  await writeClusterKeys(layout, { ...rotated, wrapper });
  expect(readFileSync(path, 'utf8')).not.toContain(first.toString('hex'));
  expect(await open()).toBe('old');
  await writeClusterKeys(layout, withNewKey(await readClusterKeys(path), 1));
  expect(await readClusterKeys(path)).toEqual({ wrapper, keys: [expect.any(Buffer), rotated.keys[0]] });
  await expect(open()).rejects.toMatchObject({ code: 'backup/key' });
  hook('head -c 64 /dev/zero');
  await expect(ensureClusterKey(layout, null)).rejects.toMatchObject({ code: 'backup/key-service' });
});

it('sends a token to Vault only over TLS or on loopback', () => {
  const takes = (url: string, key = 'k') => keyWrapper.safeParse({ kind: 'vault', url, mount: 'transit', key, tokenPath: '/t' }).success;
  expect(['https://vault.example.net', 'http://127.0.0.1:8200', 'http://vault.example.net', 'https://a:b@example.net'].map((url) => takes(url)))
    .toEqual([true, true, false, false]);
  expect(takes('https://vault.example.net', '../sys')).toBe(false);
});
