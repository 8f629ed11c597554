/** A program that prints the kernel's events, such as `nft monitor`. It is restarted if it ends. */
import { spawn, type ChildProcess } from 'node:child_process';
import { Socket } from 'node:net';
import { createInterface } from 'node:readline';

const restartMs = { first: 50, max: 5_000 };
/** A starting nft reads the ruleset again after each change, so on a busy host it can spin. */
const successorSilenceMax = { ms: 10_000, lineCount: 1_000 };

export interface MonitorListener {
  onLine(line: string): void;
  /** Events are missed from now until the next process has subscribed. */
  onEnd(reason: string): void;
}

/** How to replace a process that leaks, without missing or repeating a line. */
export interface Recycling {
  readonly lineCount: number;
  /** Whether every process prints this line, and only once. */
  isCheckpoint(line: string): boolean;
  /** Whether the process says that it misses events. */
  isOverflow(line: string): boolean;
}

/** It runs beside the current process until both have printed the same checkpoint. */
interface Successor {
  readonly child: ChildProcess;
  readonly lines: string[];
  readonly since: { readonly ms: number; readonly lineCount: number };
}

export class MonitorProcess {
  readonly #argv: readonly string[];
  readonly #listener: MonitorListener;
  readonly #recycling: Recycling | undefined;
  #child: ChildProcess | null = null;
  #successor: Successor | null = null;
  #lastLine = '';
  #lineCount = 0;
  #timer: NodeJS.Timeout | undefined;
  #restartMs = restartMs.first;

  constructor(argv: readonly string[], listener: MonitorListener, recycling?: Recycling) {
    this.#argv = argv;
    this.#listener = listener;
    this.#recycling = recycling;
    this.#child = this.#spawn();
  }

  #spawn(): ChildProcess {
    // systemd ends only the runner itself, and a monitor does not notice that its reader is gone.
    const child = spawn('setpriv', ['--pdeathsig', 'KILL', '--', ...this.#argv],
      { stdio: ['ignore', 'pipe', 'pipe'] });
    const startedAtMs = performance.now();
    let complaint = '';
    const ended = (how: string): void => {
      if (this.#successor?.child === child) this.#dropSuccessor();
      if (this.#child !== child) return;
      this.#child = null;
      this.#dropSuccessor();
      if (performance.now() - startedAtMs > restartMs.max) this.#restartMs = restartMs.first;
      this.#timer = setTimeout(() => { this.#child = this.#spawn(); }, this.#restartMs).unref();
      this.#restartMs = Math.min(restartMs.max, this.#restartMs * 2);
      this.#listener.onEnd(`\`${this.#argv.join(' ')}\` ended: ${complaint.trim() || how}`);
    };
    child.once('error', ({ message }) => ended(message));
    child.once('close', (code, signal) => ended(signal ?? `exit code ${code}`));
    child.unref();
    // A process that has run out of file descriptors gets no pipes.
    if (!(child.stdout instanceof Socket && child.stderr instanceof Socket)) return child;
    createInterface({ input: child.stdout.unref() })
      .on('line', (line) => {
        if (!child.killed) this.#take(child, line);
      });
    child.stderr.unref().on('data', (chunk: Buffer) => {
      complaint = chunk.toString('utf8', 0, 200);
    });
    return child;
  }

  #take(child: ChildProcess, line: string): void {
    const recycling = this.#recycling;
    if (recycling === undefined) return this.#listener.onLine(line);
    if (child === this.#child) {
      if ((this.#lineCount += 1) % recycling.lineCount === 0) {
        const since = { ms: performance.now(), lineCount: this.#lineCount };
        this.#successor ??= { child: this.#spawn(), lines: [], since };
      }
      if (this.#successor !== null && this.#isStuck(this.#successor)) this.#dropSuccessor();
      this.#lastLine = line;
      this.#listener.onLine(line);
    } else if (child === this.#successor?.child) {
      const isFull = this.#successor.lines.push(line) > recycling.lineCount;
      if (isFull || recycling.isOverflow(line)) this.#dropSuccessor();
    }
    if (line === this.#lastLine && recycling.isCheckpoint(line)) this.#handOverAt(line);
  }

  #isStuck({ lines, since }: Successor): boolean {
    return lines.length === 0 && performance.now() - since.ms > successorSilenceMax.ms
      && this.#lineCount - since.lineCount > successorSilenceMax.lineCount;
  }

  #handOverAt(checkpoint: string): void {
    const at = this.#successor?.lines.lastIndexOf(checkpoint) ?? -1;
    if (at < 0) return;
    const { child, lines } = this.#successor!;
    this.#child?.kill('SIGKILL');
    [this.#child, this.#successor] = [child, null];
    for (const line of lines.slice(at + 1)) if (!child.killed) this.#take(child, line);
  }

  #dropSuccessor(): void {
    this.#successor?.child.kill('SIGKILL');
    this.#successor = null;
  }

  /** Replaces the process, and drops what it has yet to print. */
  restart(): void {
    this.#dropSuccessor();
    this.#child?.kill('SIGKILL');
  }

  close(): void {
    clearTimeout(this.#timer);
    this.restart();
    this.#child = null;
  }
}
