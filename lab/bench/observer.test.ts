import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { killed } from '../child-process.ts';
import { Observer } from './observer.ts';

test('follows a target to the QEMU that replaces its first', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-observer-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const socketPath = join(folder, 'qmp');
  const attach = vi.spyOn(Observer, 'attach');
  const ended = new AbortController();
  const following = Observer.follow(socketPath, ended.signal);
  const startQemu = async (name: string, attached: number) => {
    const qemu = spawn('qemu-system-x86_64', ['-machine', 'none', '-display', 'none', '-name', name,
      '-qmp', `unix:${socketPath},server=on,wait=on`]);
    onTestFinished(() => killed(qemu));
    await expect.poll(() => attach, { timeout: 10_000 }).toHaveResolvedTimes(attached);
    return qemu;
  };

  await killed(await startQemu('first', 1));
  await startQemu('second', 2);
  ended.abort();
  expect(await (await following)?.client.execute('query-name')).toEqual({ name: 'second' });
});
