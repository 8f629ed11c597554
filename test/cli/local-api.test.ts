/** The host's local socket and `novacron-host`, as real processes talk to it. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Duplex, PassThrough, Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { pino } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import { vmName } from '../../contracts/identity.ts';
import { askHost, attachConsole, openConsoleStream } from '../../client/host-socket.ts';
import { takeProfile } from '../../runners/host/health/cpu-profile.ts';
import { serveLocalApi } from '../../runners/host/local-api.ts';
import type { LocalApi, LocalHostOperations } from '../../runners/host/local-api.ts';

const cli = new URL('../../runners/host/local-cli.ts', import.meta.url).pathname;
let dir: string;
let api: LocalApi;
const stopped: { vm: string; graceMs: number }[] = [];
const vms = [{ name: 'db', runState: 'running' as const, vmmPid: 41, incarnation: 'a'.repeat(32),
  memoryBytes: 1 << 30, vcpuCount: 2 }];

const runner = { pid: 40, openMigrations: [] as string[], finishing: false };
let finish = (): void => {};

const operations: LocalHostOperations = {
  changeImages: async () => null,
  read: async () => [],
  listVms: async () => vms,
  invokeFunction: async ({ name }) => { throw new CodedError('function/unknown', name); },
  finish: async () => finish(),
  shutdown: async () => [],
  status: async () => ({ host: 'h1', ...runner, startedAtMs: 0,
    checks: { temporal: 'no answer from 127.0.0.1:7233', ledger: 'ok' },
    heardHosts: [{ host: 'h2', isUp: false, room: { memoryFreeBytes: 2 ** 31, coreCount: 4, load: 1, ageMs: 61_000 } },
      { host: 'h3', isUp: true, room: null }] }),
  stopVm: async ({ vm, graceMs }) => {
    if (vm !== 'db') throw new CodedError('vm/unknown', vm);
    stopped.push({ vm, graceMs });
    return 'stopped';
  },
  listBaselines: async () => [
    { vm: 'web', memoryBytes: 1 << 30, diskBytes: 1 << 20, keptAtMs: Date.UTC(2026, 0, 2) }],
  profile: (durationMs) => takeProfile(join(dir, 'runner.cpuprofile'), durationMs),
  unlockUnclaimed: async (name) => `${name}/vault/key`,
  clearBaselines: async ({ vm }) => (vm === null ? 2_048 : 1_024),
  // A guest that answers in capitals, and hangs up at "bye".
  consoleHistory: async () => '',
  vmFiles: async ({ vm }) => { throw new CodedError('vm/unknown', vm); },
  openConsole: async () => new Duplex({
    read() {},
    write(chunk: Buffer, _encoding, done) {
      this.push(chunk.toString().toUpperCase());
      if (chunk.includes('bye')) this.push(null);
      done();
    },
  }),
};
const run = (...argv: string[]) => new Promise<{ code: number; stdout: string; stderr: string }>(
  (resolve) => {
    execFile(process.execPath, [cli, '--socket', api.socketPath, ...argv],
      (error, stdout, stderr) =>
        resolve({ code: typeof error?.code === 'number' ? error.code : 0, stdout, stderr }));
  });

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), 'novacron-local-'));
  api = await serveLocalApi(
    { socketPath: join(dir, 'local.sock'), operations, logger: pino({ level: 'silent' }) });
});
afterAll(async () => {
  await api.close();
  await rm(dir, { recursive: true });
});

describe('socket', () => {
  it('is for its owner alone, and a second runner does not take it over', async () => {
    expect((await stat(api.socketPath)).mode & 0o777).toBe(0o600);
    await expect(serveLocalApi({ socketPath: api.socketPath, operations,
      logger: pino({ level: 'silent' }) })).rejects.toThrow(/another runner answers/);
  });
  it('replaces what a dead runner left behind', async () => {
    const socketPath = join(dir, 'stale.sock');
    await writeFile(socketPath, '');
    const second = await serveLocalApi({ socketPath, operations,
      logger: pino({ level: 'silent' }) });
    expect((await askHost({ socketPath, request: { version: 1, op: 'list' } })).vms).toEqual(vms);
    await second.close();
  });
  it.each([
    ['garbage', Buffer.from([0, 255, 10])],
    ['unknown operation', Buffer.from('{"version":1,"op":"reboot"}\n')],
    ['hostile name', Buffer.from('{"version":1,"op":"stop","vm":"../../etc","graceMs":0}\n')],
  ])('answers %s with input/invalid', async (_name, bytes) => {
    const socket = connect(api.socketPath);
    socket.write(bytes);
    const answer = await new Promise<string>((resolve) => {
      let text = '';
      socket.on('data', (data) => { text += data.toString(); });
      socket.on('close', () => resolve(text));
    });
    expect(JSON.parse(answer)).toMatchObject({ ok: false, failure: { code: 'input/invalid' } });
  });
  it('cuts off a peer that sends without end', async () => {
    const socket = connect(api.socketPath);
    socket.on('error', () => {});
    const closed = new Promise((resolve) => { socket.on('close', resolve); });
    socket.write(Buffer.alloc(300 * 1024, 0x61));
    await closed;
  });
  it('joins a console both ways until the escape or the end of the VM', async () => {
    const input = new PassThrough();
    const output = new PassThrough();
    const open = () => openConsoleStream({ socketPath: api.socketPath, vm: vmName('db') });
    const ended = attachConsole(await open(), { stdin: input, stdout: output });
    input.write('hello');
    const heard = await new Promise<Buffer>((resolve) => { output.once('data', resolve); });
    expect(heard.toString()).toBe('HELLO');
    input.write(Buffer.from([0x1d]));
    expect(await ended).toBe('escape');
    const second = attachConsole(await open(), { stdin: Readable.from([Buffer.from('bye')]), stdout: output });
    expect(['vm-ended', 'input-ended']).toContain(await second);
  });
});

describe('novacron-host', () => {
  it('profiles the runner, and names the function that keeps it busy', async () => {
    const text = JSON.stringify(Array.from({ length: 100_000 }, Math.random));
    const timer = setInterval(function keepsBusy() {
      JSON.parse(text);
    }, 1);
    const { stdout } = await run('profile', '--seconds', '1').finally(() => clearInterval(timer));
    expect(stdout).toMatch(/% +keepsBusy local-api.test.ts\n[^]*heap \d/);
    expect(JSON.parse(await readFile(join(dir, 'runner.cpuprofile'), 'utf8')).samples.length).toBeGreaterThan(0);
    expect((await run('profile', '--seconds', 'long')).code).toBe(2);
  });
  it('lists, tells its state, stops, in text and JSON', async () => {
    expect((await run('list')).stdout).toMatch(/^db {2}running {2}2 vCPU {2}1 GiB/);
    expect((await run('status')).stdout).toContain(
      '  h2: not responding; 61.0 s ago it had 2 GiB memory free\n  h3: up\n');
    const status = await run('--json', 'status');
    expect(JSON.parse(status.stdout.trim().split('\n').at(-1) ?? '')).toMatchObject(
      { version: 1, ok: true, host: 'h1', checks: { temporal: 'no answer from 127.0.0.1:7233' } });
    expect((await run('stop', 'db', '--grace', '2.5')).code).toBe(0);
    expect(stopped).toEqual([{ vm: 'db', graceMs: 2500 }]);
  });
  it('waits for the end of a runner that finishes, and tells what for', async () => {
    const ends = spawn('sleep', ['60']);
    Object.assign(runner, { pid: ends.pid, openMigrations: ['web', 'db'] });
    finish = () => {
      runner.finishing = true;
      setTimeout(() => ends.kill(), 500);
    };
    const { code, stdout, stderr } = await run('finish');
    expect([code, stderr]).toEqual([0, 'waiting for migration of web, db\n']);
    expect(stdout).toBe(`the runner of h1, pid ${ends.pid}, has exited; its VMs keep running\n`);
    expect((await run('status')).stdout).toContain('refuses new migrations, exits after');
  });
  const lingering =
    { script: 'runners/host/main.ts', checks: { worker: 'ok', ledger: 'ok' }, closes: true, endedBy: 'SIGTERM' };
  it.concurrent.for([
    { ...lingering, what: 'kills a runner of 0.1.0 that has closed its socket and stays', endedBy: 'SIGKILL' },
    { ...lingering, what: 'leaves one that still serves', closes: false },
    { ...lingering, what: 'leaves a later release', checks: { ...lingering.checks, temporal: 'ok' } },
    { ...lingering, what: 'leaves another program of that pid', script: 'other.ts' },
  ])('finish $what', { timeout: 60_000 }, async ({ script, checks, closes, endedBy }, { onTestFinished }) => {
    const stays = spawn(process.execPath, ['-e', 'setInterval(() => {}, 1000)', script]);
    onTestFinished(() => void stays.kill());
    const ended = once(stays, 'exit');
    const own = await serveLocalApi({
      socketPath: join(dir, `${stays.pid}.sock`), logger: pino({ level: 'silent' }),
      operations: {
        ...operations,
        status: async () => ({ ...await operations.status(), pid: stays.pid!, checks, openMigrations: [] }),
        finish: async () => {
          if (closes) setTimeout(() => void own.close(), 200);
          if (endedBy === 'SIGTERM') setTimeout(() => stays.kill(), 7_000);
        },
      },
    });
    const { code, stderr } = await run('--socket', own.socketPath, 'finish');
    if (!closes) await own.close();
    expect([code, (await ended)[1], stderr.includes('killing')]).toEqual([0, endedBy, endedBy === 'SIGKILL']);
  });
  it('lists and deletes what is kept of VMs that left', async () => {
    expect((await run('baselines')).stdout)
      .toBe('web  memory 1 GiB  disks 1 MiB  since 2026-01-02T00:00:00.000Z\n');
    expect((await run('baselines', 'db')).stdout).toBe('no baselines\n');
    expect((await run('baselines', 'web', '--clear')).stdout).toBe('1 KiB freed\n');
    expect(JSON.parse((await run('--json', 'baselines', '--clear')).stdout))
      .toMatchObject({ ok: true, freedBytes: 2_048 });
  });
  it('uses exit codes: usage 2, refused 3, no runner 6', async () => {
    expect((await run('explode')).code).toBe(2);
    expect((await run('stop', 'DB/..')).code).toBe(2);
    expect((await run('stop', 'web')).code).toBe(3);
    const away = await run('--socket', join(dir, 'none.sock'), '--json', 'list');
    expect(away.code).toBe(6);
    expect(JSON.parse(away.stdout)).toMatchObject(
      { ok: false, exitCode: 6, failure: { code: 'host/unreachable' } });
  });
});
