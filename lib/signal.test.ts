import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect, it } from 'vitest';
import { signalProcess } from './signal.ts';

it('signals a process group, and says when it has ended', async () => {
  const child = spawn('sleep', ['60'], { detached: true });
  expect(signalProcess(child.pid!, 0)).toBe(true);
  expect(signalProcess(-child.pid!, 'SIGTERM')).toBe(true);
  expect(await once(child, 'exit')).toEqual([null, 'SIGTERM']);
  expect(signalProcess(child.pid!, 'SIGKILL')).toBe(false);
  expect(signalProcess(-child.pid!, 'SIGKILL')).toBe(false);
});
