import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect, it, onTestFinished } from 'vitest';
import { guardOf } from './traces.ts';

it('does not take the process that inherits a VMM for its guard', async () => {
  const guard = spawn('sh', ['-c', 'printf novacron-guard >/proc/$$/comm; sleep 60 & echo $!; wait']);
  const vmm = Number(await once(guard.stdout, 'data'));
  onTestFinished(() => void process.kill(vmm));
  expect(guardOf(vmm)).toBe(guard.pid);
  guard.kill('SIGKILL');
  await once(guard, 'exit');
  expect(guardOf(vmm)).toBeNull();
});
