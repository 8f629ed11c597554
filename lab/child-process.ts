/** Our processes on this machine that belong to no lab's record. */
import { spawn } from 'node:child_process';
import type { ChildProcess, ChildProcessByStdio } from 'node:child_process';
import { createWriteStream, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { keptLogsFolder } from './lab.ts';
import { commandIn } from './processes.ts';

/** Node with these arguments, in a network namespace if one is named; its log is for `logged`. */
export function startNode(
  argv: readonly string[], namespace: string | null = null,
  environment: Readonly<Record<string, string>> = {},
): ChildProcessByStdio<null, Readable, null> {
  const [program = '', ...words] = commandIn(namespace, [process.execPath, ...argv]);
  const env = { ...process.env, ...environment };
  return spawn(program, words, { stdio: ['ignore', 'pipe', 'inherit'], env });
}

const kept = new WeakSet<ChildProcess>();

/** Copies its command line and output to the folder for kept logs, if there is one. */
function keepLog(child: ChildProcessByStdio<null, Readable, null>): void {
  if (keptLogsFolder === null || kept.has(child)) return;
  kept.add(child);
  mkdirSync(keptLogsFolder, { recursive: true });
  const log = createWriteStream(join(keptLogsFolder, `process-${child.pid}.log`), { flags: 'a' });
  log.write(`${child.spawnargs.join(' ')}\n`);
  child.stdout.on('data', (chunk: Buffer) => log.write(chunk)).on('end', () => log.end());
  log.on('error', ({ message }) => console.warn(`${String(log.path)} is incomplete: ${message}`));
}

/** Returns when it logs a line with this `msg`; throws when it ends instead. */
export async function logged(
  child: ChildProcessByStdio<null, Readable, null>, msg: string,
): Promise<void> {
  keepLog(child);
  const lines = createInterface({ input: child.stdout });
  await new Promise<void>((resolve, reject) => {
    lines.on('line', (line) => {
      // Temporal prints a banner.
      if (line.startsWith('{') && JSON.parse(line).msg === msg) resolve();
    });
    child.once('exit', (code) =>
      reject(new Error(`${child.spawnargs.slice(1).join(' ')} ended with ${code}`)));
  });
}

/** Kills it with SIGKILL and returns when it is gone. */
export async function killed(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = new Promise((resolve) => child.once('exit', resolve));
  child.kill('SIGKILL');
  await exited;
}
