import { spawn } from 'node:child_process';
import { accessSync, constants, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it, vi } from 'vitest';
import { freeze } from './freeze.ts';

const mayMakeGroups = ['/sys/fs/cgroup/unified', '/sys/fs/cgroup'].some((root) => {
  try {
    accessSync(`${root}/cgroup.controllers`);
    accessSync(root, constants.W_OK);
    return true;
  } catch {
    return false;
  }
});
const missing = process.getuid?.() !== 0 ? 'needs root'
  : mayMakeGroups ? null : 'needs cgroups of version 2 that can be written to';
if (missing !== null) console.warn(`skipped: freezing processes ${missing}`);

describe.skipIf(missing !== null)('freezing', () => {
  /** One that counts all the time. */
  const start = () => {
    const child = spawn('sh', ['-c', 'while :; do :; done'], { stdio: 'ignore' });
    const pid = child.pid ?? 0;
    const stat = (): string[] => {
      const text = readFileSync(`/proc/${pid}/stat`, 'utf8');
      return text.slice(text.lastIndexOf(')') + 2).split(' ');
    };
    return { child, pid, ticks: () => Number(stat()[11]), state: () => stat()[0] };
  };

  it('holds all of them, also who comes late, and lets them go on where they were', async () => {
    const [first, late] = [start(), start()];
    const rounds = [[first.pid], [first.pid, late.pid]];
    const group = (): string => readFileSync(`/proc/${first.pid}/cgroup`, 'utf8');
    const before = group();
    try {
      const frozen = await freeze(
        async () => rounds.shift() ?? [first.pid, late.pid], `test-${process.pid}`);
      await sleep(50);
      const held = [first.ticks(), late.ticks()];
      await sleep(300);
      expect([first.ticks(), late.ticks()]).toEqual(held);
      await frozen.thaw();
      expect(group()).toBe(before);
      await vi.waitUntil(() => first.ticks() > (held[0] ?? 0) && late.ticks() > (held[1] ?? 0),
        { timeout: 10_000 });
    } finally {
      for (const { child } of [first, late]) child.kill('SIGKILL');
    }
  });

  it('does not let go on who was stopped before it is over', async () => {
    const one = start();
    try {
      const frozen = await freeze(async () => [one.pid], `stopped-${process.pid}`);
      one.child.kill('SIGSTOP');
      await frozen.thaw();
      await vi.waitUntil(() => one.state() === 'T', { timeout: 10_000 });
    } finally {
      one.child.kill('SIGKILL');
    }
  });
});
