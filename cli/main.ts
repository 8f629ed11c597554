#!/usr/bin/env node
/** Entry point of `novacron`: binds the command tree to this process. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import { basename } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { isatty } from 'node:tty';
import { CodedError } from '../contracts/failures.ts';
import { attachConsole } from '../client/host-socket.ts';
import { readText } from '../lib/bounded-read.ts';
import { cacheDirectory, commandName, scriptPath } from '../lib/installation.ts';
import type { Backend } from '../client/backend.ts';
import type { World } from './context.ts';
import type { ConfigPlaces } from '../client/operator-config.ts';
import { runCommandLine } from './program.ts';

const sink = (stream: NodeJS.WriteStream): World['stdout'] => ({
  write: (text) => void stream.write(text),
  get columns() {
    return stream.isTTY ? stream.columns : null;
  },
});

/** Runs a NovaCron program under this Node. Ctrl-C reaches it through the terminal. */
async function runProgram(
  { script, argv }: { readonly script: string; readonly argv: readonly string[] },
): Promise<number> {
  const path = scriptPath(script);
  if (!existsSync(path)) {
    throw new CodedError('input/invalid', `${path} is not part of this installation`);
  }
  const child = spawn(process.execPath, [path, ...argv], {
    stdio: 'inherit', env: { ...process.env, NOVACRON_CACHE_DIR: cacheDirectory },
  });
  const { promise, resolve, reject } = Promise.withResolvers<number>();
  child.once('error', reject);
  child.once('exit', (code, signal) => resolve(code ?? (signal === 'SIGINT' ? 130 : 1)));
  const forward = (signal: NodeJS.Signals): void => void child.kill(signal);
  process.on('SIGTERM', forward);
  // The terminal also sends SIGINT to the child; this process must outlive it.
  process.on('SIGINT', () => undefined);
  return promise;
}

/** Temporal's client takes half a second to load: only commands that need it wait for that. */
function lazyBackend(places: ConfigPlaces): Backend {
  let real: Promise<Backend> | null = null;
  const get = (): Promise<Backend> => real ??= import('../client/connected-backend.ts')
    .then(({ connectedBackend }) => connectedBackend(places));
  return {
    config: async () => (await get()).config(),
    temporal: async () => (await get()).temporal(),
    ledger: async () => (await get()).ledger(),
    keeping: async () => (await get()).keeping(),
    site: async () => (await get()).site(),
    close: async () => (await real)?.close(),
  };
}

const interruption = Promise.withResolvers<void>();
let interruptCount = 0;
function onInterrupt(): void {
  interruptCount += 1;
  interruption.resolve();
  // A second Ctrl-C exits without waiting.
  if (interruptCount > 1) process.exit(130);
}

/** Tokens and signed statements have a few KiB. */
const textBytesMax = 1 << 20;

/** Standard input may be a socket, which can't be opened by its path. */
const readTextFile = (path: string): Promise<string> =>
  readText(path === '/dev/stdin' ? process.stdin : createReadStream(path), textBytesMax, path);

async function readSecret(prompt: string): Promise<string> {
  if (!process.stdin.isTTY) return readTextFile('/dev/stdin');
  // Without an output stream, nothing that is typed is shown.
  const lines = createInterface({ input: process.stdin, terminal: true });
  lines.once('SIGINT', () => process.exit(130));
  process.stderr.write(prompt);
  const { value = '' } = await lines[Symbol.asyncIterator]().next() as { value?: string };
  lines.close();
  process.stderr.write('\n');
  return value;
}

const world: World = {
  stdout: sink(process.stdout),
  stderr: sink(process.stderr),
  environment: process.env,
  workingDirectory: process.cwd(),
  // A checkout that is linked onto PATH is started as `novacron` too.
  commandName: basename(process.argv[1] ?? '') === 'novacron' ? 'novacron' : commandName,
  now: Date.now,
  sleep: (ms) => delay(ms),
  randomText: () => randomBytes(3).toString('hex'),
  // A getter, so that Ctrl-C exits at once unless a command waits for it.
  get interrupted() {
    process.off('SIGINT', onInterrupt).on('SIGINT', onInterrupt);
    return interruption.promise;
  },
  openBackend: lazyBackend,
  isInputTerminal: isatty(0),
  readTextFile, readSecret, runProgram,
  joinConsole: (socket) => attachConsole(socket, process),
};

const exitCode = await runCommandLine({ argv: process.argv.slice(2), world });
// Open polls of Temporal's client would keep the process alive: flush the output and exit.
process.stdout.write('', () => process.stderr.write('', () => process.exit(exitCode)));
