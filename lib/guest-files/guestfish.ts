/** One `guestfish` process, the shell of libguestfs. It builds and runs the helper guest. */
import { spawn, type ChildProcessByStdio } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { closeSync, ftruncateSync, openSync, readSync } from 'node:fs';
import type { Readable, Writable } from 'node:stream';
import { CodedError } from '../../contracts/failures.ts';
import { bytesOf, escapeBytes, textOf, type Raw } from './names.ts';

/** guestfish would read the rest of a longer line as another command. */
const lineBytesMax = 8_000;
const answerBytesMax = 8 << 20;
const silenceMinutesMax = 15;

/** One command has failed; the helper guest still runs. */
export class CommandError extends CodedError {
  constructor(reason: string) {
    super('files/unreadable', reason);
  }
}

/** For `catch`: replaces the failure of a command, but not that of the helper guest. */
export const orElse = <Value>(value: Value) => (error: unknown): Value => {
  if (error instanceof CommandError) return value;
  throw error;
};

const quote = (word: Raw): Raw => `"${word.replace(/[^\w ./:@\x80-\xff-]/g, escapeBytes)}"`;

export interface Launch {
  readonly command: readonly [string, ...string[]];
  readonly environment: NodeJS.ProcessEnv;
  readonly errorsPath: string;
}

/** Commands run one at a time. After an abandoned `stream`, only `close` may follow. */
export class Guestfish {
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #chunks: AsyncIterator<Buffer>;
  /** Standard error. Unlike a pipe, a file is complete when a command's output has ended. */
  readonly #errors: number;
  readonly #ended: Promise<unknown>;
  /** Ends each answer. The helper guest never sees it, so no file can contain it. */
  readonly #marker = Buffer.from(`${randomUUID()}\n`);

  constructor({ command: [program, ...words], environment, errorsPath }: Launch) {
    this.#errors = openSync(errorsPath, 'ax+', 0o600);
    this.#child = spawn(program, words, {
      env: environment, cwd: '/', detached: true, stdio: ['pipe', 'pipe', this.#errors],
    }) as ChildProcessByStdio<Writable, Readable, null>;
    this.#ended = new Promise((resolve) => this.#child.on('exit', resolve).on('error', resolve));
    this.#child.on('exit', () => this.#killGroup());
    // Reading the answer reports both.
    for (const pipe of [this.#child.stdin, this.#child.stdout]) pipe.on('error', () => undefined);
    this.#chunks = this.#child.stdout[Symbol.asyncIterator]() as AsyncIterator<Buffer>;
  }

  /** QEMU is in the same process group. */
  #killGroup(): void {
    try {
      if (this.#child.pid !== undefined) process.kill(-this.#child.pid, 'SIGKILL');
    } catch { /* all have ended */ }
  }

  #takeErrors(): string {
    const bytes = Buffer.allocUnsafe(16 << 10);
    const length = readSync(this.#errors, bytes, 0, bytes.length, 0);
    if (length > 0) ftruncateSync(this.#errors);
    return textOf(bytes.toString('latin1', 0, length)
      .replace(/^libguestfs: warning: .*|^(\*stdin\*:\d+: )?libguestfs: error: /gm, '')
      .replace(/To see full error messages.*/s, '').replace(/[\t\n ]+/g, ' ').trim());
  }

  async #read(): Promise<Buffer> {
    const timer = setTimeout(() => this.abort(new CodedError('files/helper',
      `it has not answered for ${silenceMinutesMax} minutes`)), silenceMinutesMax * 60_000);
    const next = await this.#chunks.next().finally(() => clearTimeout(timer));
    if (next.done !== true) return next.value;
    throw new CodedError('files/helper', `guestfish has ended. ${this.#takeErrors()}`.trim());
  }

  /** Yields a command's output. A failure is thrown after it. */
  async* stream(name: string, ...words: Raw[]): AsyncGenerator<Buffer> {
    // The dash keeps guestfish running after a failure.
    const line = [`-${name}`, ...words.map(quote)].join(' ');
    if (line.length > lineBytesMax) throw new CommandError('the path is too long');
    this.#child.stdin.write(bytesOf(`${line}\necho ${this.#marker.toString()}`));
    for (let tail = Buffer.alloc(0); !tail.equals(this.#marker);) {
      const bytes = Buffer.concat([tail, await this.#read()]);
      tail = bytes.subarray(-this.#marker.length);
      if (bytes.length > tail.length) yield bytes.subarray(0, -tail.length);
    }
    const reason = this.#takeErrors();
    if (reason === '') return;
    const isGone = /appliance closed the connection|call launch before|child process died/;
    throw name === 'run' || isGone.test(reason)
      ? new CodedError('files/helper', reason) : new CommandError(reason);
  }

  async call(name: string, ...words: Raw[]): Promise<Raw> {
    let answer = '';
    for await (const chunk of this.stream(name, ...words)) {
      answer += chunk.toString('latin1');
      if (answer.length > answerBytesMax) {
        throw new CodedError('files/helper',
          `its answer to ${name} is too long: more than ${answerBytesMax} bytes`);
      }
    }
    return answer.replace(/\n$/, '');
  }

  async lines(name: string, ...words: Raw[]): Promise<Raw[]> {
    return (await this.call(name, ...words)).split('\n').filter((line) => line !== '');
  }

  /** For commands that print `KEY: VALUE` lines. */
  async pairs(name: string, ...words: Raw[]): Promise<Map<Raw, Raw>> {
    const found = (await this.call(name, ...words)).matchAll(/^(.*): (.*)$/gm);
    return new Map([...found].map(([, key = '', value = '']) => [key, value]));
  }

  /** Makes the running command fail, or else the next one. */
  abort(reason: Error): void {
    this.#child.stdout.destroy(reason);
  }

  /** The helper guest has nothing to save. */
  async close(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#ended;
    this.#child.stdout.destroy();
    closeSync(this.#errors);
  }
}
