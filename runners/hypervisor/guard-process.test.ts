import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import { isVmmDead, processStartTime, signalInLog, startFailure } from './guard-process.ts';
import { vmPaths } from './vm-directory.ts';

const start = (incarnation: string): string => `novacron: a VMM is started (${incarnation})\n`;
const told = 'qemu-system-x86_64: terminating on signal 15 from pid 4711 (<unknown process>)\n';

test.each<[string, string, number | null]>([
  ['a guest that shut down', start('a'), null],
  ['a VMM that was told to end', start('a') + told, 15],
  ['one by a process that nobody knows', `${start('a')}qemu: terminating on signal 1\n`, 1],
  ['a log whose beginning was cut off', told, 15],
  ['the end of an earlier VMM', start('a') + told + start('b'), null],
  ['nothing', '', null],
])('the signal of %s', (_what, log, signal) => {
  expect(signalInLog(log)).toBe(signal);
});

test.each([
  ['', { signal: 9 }, 'the VMM ended (signal 9): it logged nothing'],
  ['qemu: no such file\n', { code: 1 }, 'the VMM ended: qemu: no such file'],
])('a failed start quotes no earlier VMM: %j', async (own, exit, detail) => {
  const folder = mkdtempSync(join(tmpdir(), 'guard-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const paths = { ...vmPaths(folder, vmName('web')), vmmLog: join(folder, 'log'), exitFile: join(folder, 'exit') };
  writeFileSync(paths.vmmLog, start('a') + told + start('b') + own);
  writeFileSync(paths.exitFile, JSON.stringify({ version: 1, ...exit }));
  expect(await startFailure(paths, 'the VMM ended')).toMatchObject({ detail });
});

test('a killed VMM that nobody reaps is dead all the same', async () => {
  // The shell becomes a program that never waits for its child, like a guard that stands still.
  const guard = spawn('sh', ['-c', 'sleep 60 & echo $!; exec sleep 60'], { stdio: 'pipe' });
  const folder = mkdtempSync(join(tmpdir(), 'guard-'));
  onTestFinished(() => {
    guard.kill('SIGKILL');
    rmSync(folder, { recursive: true, force: true });
  });
  const vmmPid = Number(String((await once(guard.stdout, 'data'))[0]));
  const paths = { ...vmPaths(folder, vmName('web')), guardFile: join(folder, 'guard.json') };
  expect(await isVmmDead(paths)).toBe(false);
  writeFileSync(paths.guardFile, JSON.stringify({
    version: 1, vmmPid, vmmStartTime: await processStartTime(vmmPid),
    guardPid: guard.pid, guardStartTime: await processStartTime(guard.pid!),
  }));
  expect(await isVmmDead(paths)).toBe(false);
  process.kill(vmmPid, 'SIGKILL');
  await expect.poll(() => isVmmDead(paths)).toBe(true);
  expect(await processStartTime(guard.pid!)).not.toBeNull();
});
