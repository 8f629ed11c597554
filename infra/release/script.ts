/** Runs an npm script, with all of its output in a folder. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pollUntil } from '../../lib/poll.ts';
import { signalProcess } from '../../lib/signal.ts';

/** A lab takes itself down when it is interrupted. */
const graceMs = 60_000;

interface ScriptOrder {
  readonly root: string;
  readonly words: readonly string[];
  readonly folder: string;
  readonly signal: AbortSignal;
}

/** `exitCode` is null after a signal. No process of the script's group outlives this. */
export async function runScript(
  { root, words: [script = '', ...words], folder, signal }: ScriptOrder,
): Promise<{ exitCode: number | null; output: string }> {
  const logs = ['stdout.log', 'stderr.log'].map((name) => openSync(join(folder, name), 'w'));
  const child = spawn('npm', ['run', '--silent', script, '--', ...words, '--json'], {
    cwd: root, detached: true, stdio: ['ignore', ...logs],
    // Colours would hide a failed test from `showsFailure`.
    env: { ...process.env, NOVACRON_LOGS: join(folder, 'labs'), NO_COLOR: '1' },
  });
  for (const log of logs) closeSync(log);
  await once(child, 'exit', { signal }).catch((error: unknown) => {
    if (!signal.aborted) throw error;
  });
  const { exitCode } = child;
  const group = -child.pid!;
  if (signalProcess(group, 'SIGINT')) {
    await pollUntil(() => !signalProcess(group, 0), { timeoutMs: graceMs, intervalMs: 100 });
    signalProcess(group, 'SIGKILL');
  }
  return { exitCode, output: readFileSync(join(folder, 'stdout.log'), 'utf8') };
}
