import { afterEach, expect, it, vi } from 'vitest';
import { proveEmulation } from './accelerator.ts';

afterEach(() => void vi.unstubAllEnvs());

it('reports a missing temporary folder as the reason, without throwing', async () => {
  vi.stubEnv('TMPDIR', '/no/such/folder');
  expect(await proveEmulation()).toMatch(/disk cannot be written: ENOENT.*\/no\/such\/folder/);
});
