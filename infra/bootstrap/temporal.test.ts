import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { ensureTemporal } from './temporal.mjs';

const folder = mkdtempSync(join(tmpdir(), 'novacron-temporal-'));
let requests = 0;
const server = createServer((_request, response) => {
  requests += 1;
  response.end(readFileSync(join(folder, 'release.tar.gz')));
});
let release = { url: '', sha256: '' };

/** A folder with a `temporal` that reports this server version. */
function programOf(serverVersion: string): string {
  const bin = join(folder, serverVersion);
  mkdirSync(bin, { recursive: true });
  writeFileSync(join(bin, 'temporal'),
    `#!/bin/sh\necho "temporal version 1.7.0 (Server ${serverVersion})"\n`, { mode: 0o755 });
  return bin;
}
const newCache = () => mkdtempSync(join(folder, 'cache-'));

beforeAll(async () => {
  const archive = join(folder, 'release.tar.gz');
  execFileSync('tar', ['-czf', archive, '-C', programOf('1.31.0'), 'temporal']);
  await new Promise<void>((done) => { server.listen(0, '127.0.0.1', done); });
  release = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/temporal.tar.gz`,
    sha256: createHash('sha256').update(readFileSync(archive)).digest('hex'),
  };
});
afterAll(() => {
  server.close();
  rmSync(folder, { recursive: true, force: true });
});

it('prefers a temporal on PATH', async () => {
  const bin = programOf('1.31.0');
  const found = await ensureTemporal({ cache: newCache(), env: { PATH: bin }, release });
  expect(found.path).toBe(join(bin, 'temporal'));
  expect(requests).toBe(0);
});

it('downloads the release once when the one on PATH is too old', async () => {
  const options = { cache: newCache(), env: { PATH: programOf('1.20.0') }, release };
  const path = join(options.cache, 'bin/temporal');
  expect(await ensureTemporal(options)).toEqual({ path, source: "Temporal's release" });
  expect(await ensureTemporal(options)).toEqual({ path, source: 'cached' });
  expect(requests).toBe(1);
});

it('refuses a release with another checksum, and names each source that failed', async () => {
  const cache = newCache();
  await expect(ensureTemporal({
    cache, env: { PATH: folder }, release: { ...release, sha256: '0'.repeat(64) },
  })).rejects.toThrow(/micromamba is not installed.*wrong checksum.*Go is not installed.*on PATH/s);
  expect(existsSync(join(cache, 'bin/temporal'))).toBe(false);
});

it('does not download the release in CI', async () => {
  await expect(ensureTemporal({ cache: newCache(), env: { PATH: folder, CI: 'true' } }))
    .rejects.toThrow(/not tried, because CI is set/);
});
