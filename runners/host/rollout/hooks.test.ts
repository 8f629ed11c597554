import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { CodedError } from '../../../contracts/failures.ts';
import { hostName } from '../../../contracts/identity.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { ownAddresses } from './activities.ts';
import { Hooks, type HookOptions } from './hooks.ts';

describe('a maintenance hook', () => {
  let stateDir: string;
  beforeEach(() => { stateDir = mkdtempSync(join(tmpdir(), 'novacron-hook-')); });
  afterEach(() => rmSync(stateDir, { recursive: true }));

  const runner = (script: string, { reboots = false, ...more }: Partial<HookOptions> & { reboots?: boolean } = {}) =>
    new Hooks({
      name: hostName('h1'), stateDir, livingVms: async () => [], bootId: async () => 'first',
      hooks: { patch: { command: ['sh', '-c', script], reboots } }, ...more,
    });
  const poll = (hooks: Hooks, timeoutMs = 60_000): Promise<string | null> =>
    hooks.poll('patch', 'r1', timeoutMs).then(
      () => 'done', ({ code, detail }: CodedError) => (code === 'rollout/pending' ? null : detail));
  const end = (hooks: Hooks, timeoutMs?: number) => pollUntil(() => poll(hooks, timeoutMs), { timeoutMs: 15_000 });
  const written = (file: string, text: string) => pollUntil(
    () => readFileSync(join(stateDir, file), { encoding: 'utf8', flag: 'a+' }).includes(text), { timeoutMs: 15_000 });

  it('runs once across a reboot, and is done only with a new boot id', async () => {
    const script = `echo ran >> ${stateDir}/runs`;
    expect(await poll(runner(script, { reboots: true }))).toBeNull();
    await written('hook.json', '"hasEnded":true');
    expect(await poll(runner(script, { reboots: true }))).toBeNull();
    expect(await poll(runner(script, { reboots: true, bootId: async () => 'second' }))).toBe('done');
    expect(readFileSync(join(stateDir, 'runs'), 'utf8')).toBe('ran\n');
  });

  it('reports its exit code and keeps its output on the host', async () => {
    expect(await end(runner('echo secret; exit 3')))
      .toBe(`the hook patch on h1 ended with exit code 3; see ${stateDir}/hook.log there`);
    expect(readFileSync(join(stateDir, 'hook.log'), 'utf8')).toBe('secret\n');
  });

  it('is killed when it hangs, and a runner that did not see its end does not repeat it', async () => {
    const first = runner('sleep 600');
    expect(await poll(first, 1_000)).toBeNull();
    expect(await poll(runner('true'))).toMatch(/was interrupted|was killed/);
    expect(await end(first)).toContain('was killed after');
  });

  it.each([30, 365])('runs to its end with a timeout of %d days', async (days) => {
    expect(await end(runner('sleep 0.1'), days * 86_400_000)).toBe('done');
  });

  it('reports a missing program', async () => {
    const hooks = { patch: { command: [join(stateDir, 'none')], reboots: false } };
    expect(await end(runner('', { hooks }))).toContain('did not start');
  });

  it('does not run while the host has a VM', async () => {
    expect(await poll(runner('true', { livingVms: async () => ['db'] }))).toBe('h1 still runs db');
  });

  it('must be named in host.json', () => {
    expect(() => runner('true').find('constructor')).toThrow('h1 has no hook constructor in host.json; it has patch');
  });
});

it('a host knows the ledger members on its own machine', async () => {
  expect(await ownAddresses(['203.0.113.77', '127.0.0.1', 'localhost'])).toEqual(['127.0.0.1', 'localhost']);
});
