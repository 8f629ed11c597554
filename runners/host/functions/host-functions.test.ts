/** Functions in the real sandbox: limits, grants, triggers, and what survives a restart. */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import {
  chmodSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync,
  symlinkSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { pino } from 'pino';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { functionDefinition } from '../../../contracts/functions/function.ts';
import { installationRoot } from '../../../lib/installation.ts';
import { HostFunctions } from './host-functions.ts';
import type { HostState } from './host-functions.ts';

const echo = readFileSync(join(installationRoot, 'examples/functions/echo.wat'), 'utf8');
const wasi = (name: string, type: string) =>
  `(import "wasi_snapshot_preview1" "${name}" (func $${name} ${type}))`;
const command = (body: string, imports = '') => `(module ${imports} ${
  wasi('proc_exit', '(param i32)')} (memory (export "memory") 1) (data (i32.const 200) "made")
  (func (export "_start") ${body}))`;
/** Creates the file `made` in the first granted folder, and exits with WASI's error number. */
const creator = command(`(call $proc_exit (call $path_open (i32.const 3) (i32.const 0) (i32.const 200)
  (i32.const 4) (i32.const 1) (i64.const 64) (i64.const 0) (i32.const 0) (i32.const 0)))`,
wasi('path_open', '(param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)'));
const soon = { timeout: 15_000 };

let root: string;
let functions: HostFunctions;
let state: HostState;
const open = async () => {
  functions = new HostFunctions({ stateDir: root, functionDirectories: [join(root, 'shared')] },
    pino({ level: 'silent' }), async () => state);
  await functions.start();
};
beforeEach(async () => {
  root = mkdtempSync(join(tmpdir(), 'functions-'));
  mkdirSync(join(root, 'shared'));
  chmodSync(join(root, 'shared'), 0o777);
  state = { runningVms: [], isConnected: true };
  await open();
});
afterEach(() => {
  functions.close();
  rmSync(root, { recursive: true });
});

async function deploy(module: string, settings: object = {}) {
  const { stageFunctionPart, installFunction } = functions.operations;
  await stageFunctionPart({ name: 'f', index: 0, base64: gzipSync(module).toString('base64') });
  await installFunction({ definition: functionDefinition.parse({ name: 'f', ...settings }),
    sha256: hash('sha256', module), partCount: 1 });
}
const invoke = (input = '') => functions.operations.invokeFunction({ name: 'f', input });
const lastRun = async () => (await functions.operations.listFunctions())[0]?.lastRun;

// Only root, which a runner is, can create a network namespace.
it.skipIf(process.getuid?.() !== 0)('runs a module as nobody, in an empty network', async () => {
  await deploy(command('(loop (br 0))'), { fuel: 1e13, timeoutMs: 30_000 });
  const running = invoke();
  const pid = await vi.waitFor(() => Number(execFileSync('pgrep', ['-P', String(process.pid), '-u', '65534'])), soon);
  const network = statSync(`/proc/${pid}/ns/net`).ino;
  process.kill(pid, 'SIGKILL');
  await running;
  expect(network).not.toBe(statSync('/proc/self/ns/net').ino);
});

it.each([
  ['loops', command('(loop (br 0))'), { fuel: 1000 }, /fuel of 1000/],
  ['loops with fuel to spare', command('(loop (br 0))'), { fuel: 1e13, timeoutMs: 200 }, /within 200 ms/],
  ['grows', command('(drop (memory.grow (i32.const 100)))'), { memoryBytes: '1MiB' }, /limit of 1048576/],
  ['traps', command('unreachable'), {}, /unreachable/],
])('ends a module that %s, and says why', async (_, module, settings, problem) => {
  await deploy(module, settings);
  expect(await invoke()).toMatchObject({ exitCode: null, problem: expect.stringMatching(problem) });
});

it.each([
  ['#!/bin/sh', /neither a WebAssembly binary/],
  ['\0asm\x01\0\0\0\x01\x7f', /end-of-file/],
  ['(module)', /_start/],
  [command('', '(import "env" "system" (func))'), /env::system/],
])('refuses %j and keeps the previous module', async (module, why) => {
  await deploy(echo);
  const files = readdirSync(join(root, 'functions/f'));
  await expect(deploy(module)).rejects.toMatchObject(
    { code: 'function/refused', detail: expect.stringMatching(why) });
  expect(await invoke('grüß')).toMatchObject({ exitCode: 0, stdout: 'grüß' });
  expect(readdirSync(join(root, 'functions/f'))).toEqual(files);
});

it('gives no access unless it is granted, and never that of root', async () => {
  const path = join(root, 'shared');
  for (const directories of [[], [{ path, writable: false }]]) {
    await deploy(creator, { directories });
    expect((await invoke()).exitCode).toBeGreaterThan(0);
    expect(existsSync(join(path, 'made'))).toBe(false);
  }
  await deploy(creator, { directories: [{ path, writable: true }] });
  expect((await invoke()).exitCode).toBe(0);
  expect(statSync(join(path, 'made')).uid).not.toBe(0);
  symlinkSync(root, join(path, 'link'));
  for (const outside of [root, join(path, 'link'), `${path}/..`]) {
    await expect(deploy(creator, { directories: [{ path: outside, writable: false }] }))
      .rejects.toThrow(/functionDirectories/);
  }
});

it('passes only the granted environment, and does not list it', async () => {
  const size = command(`(drop (call $environ_sizes_get (i32.const 0) (i32.const 4)))
    (call $proc_exit (i32.load (i32.const 4)))`, wasi('environ_sizes_get', '(param i32 i32) (result i32)'));
  await deploy(size);
  expect((await invoke()).exitCode).toBe(0);
  await deploy(size, { env: ['KEY=a=private'] });
  expect((await invoke()).exitCode).toBe('KEY=a=private\0'.length);
  expect(JSON.stringify(await functions.operations.listFunctions())).not.toContain('private');
});

it('runs on host events and timers, also after a restart, until it is removed', async () => {
  await deploy(echo, { on: ['link-lost', 'vm-started', 'runner-started'] });
  state = { runningVms: [], isConnected: false };
  await expect.poll(lastRun, soon).toMatchObject({ trigger: 'link-lost' });
  state = { runningVms: ['db'], isConnected: false };
  await expect.poll(lastRun, soon).toMatchObject({ stdout: '{"event":"vm-started","vm":"db"}' });
  functions.close();
  await open();
  await expect.poll(lastRun, soon).toMatchObject({ trigger: 'runner-started' });
  await deploy(echo, { everyMs: '1s' });
  await expect.poll(lastRun, soon).toMatchObject({ trigger: 'timer', exitCode: 0 });
  expect(await functions.operations.removeFunction({ name: 'f' })).toBe(true);
  await expect(invoke()).rejects.toMatchObject({ code: 'function/unknown' });
});
