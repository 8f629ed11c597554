/**
 * A long-lived `nft -i` process: a rule change takes 0.5 ms instead of 9 ms with a new process.
 *
 * nft prints nothing on success, so each command is followed by a token that it cannot parse. The
 * error about that token ends the reply, and any output before it is the command's failure.
 */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { Socket } from 'node:net';
import { CodedError } from '../../contracts/failures.ts';

/** A change takes 0.5 ms, up to 20 when the kernel waits for a grace period. */
const answerTimeoutMs = 5_000;
/** A new process loads its libraries and the kernel's modules first, perhaps during a busy boot. */
const firstAnswerTimeoutMs = 60_000;
/** An error quotes the command; longer output means that the stream is out of step. */
const answerBytesMax = 256 * 1024;

export class NftSilence extends CodedError {
  constructor(timeoutMs: number) {
    super('host/network', `nft did not answer in ${timeoutMs / 1_000} s`);
  }
}

const sessionClosed = (): CodedError =>
  new CodedError('host/network', 'the nft session was closed');

interface Waiting {
  readonly mark: string;
  readonly resolve: (complaint: string) => void;
  readonly reject: (error: Error) => void;
  readonly timer: NodeJS.Timeout;
}

/** One `nft -i`; started at the first command and again after it ended, until it is closed. */
export class NftSession {
  readonly #argv: readonly string[];
  #child: ChildProcessWithoutNullStreams | null = null;
  #queue: Waiting[] = [];
  #text = '';
  #count = 0;
  #hasAnswered = false;
  #isClosed = false;

  constructor(nftCommand: readonly string[]) {
    this.#argv = [...nftCommand, '-i'];
  }

  /**
   * Runs statements, which must not contain line breaks, as one transaction. Failure:
   * host/network, with nft's message or as NftSilence.
   */
  async apply(statements: readonly string[]): Promise<void> {
    const line = statements.join('; ');
    if (/[\r\n]/.test(line)) throw new CodedError('internal', 'a line break in an nft command');
    if (this.#isClosed) throw sessionClosed();
    const complaint = await this.#ask(line);
    if (complaint !== '') throw new CodedError('host/network', `nft: ${complaint.slice(0, 300)}`);
  }

  #ask(line: string): Promise<string> {
    const child = this.#child ?? this.#start();
    this.#count += 1;
    const mark = `endmark-${this.#count}`;
    return new Promise((resolve, reject) => {
      const timeoutMs = this.#hasAnswered ? answerTimeoutMs : firstAnswerTimeoutMs;
      // The place in the stream is lost: a new child starts clean.
      const timer = setTimeout(() => this.#lose(new NftSilence(timeoutMs)), timeoutMs);
      this.#queue.push({ mark, resolve, reject, timer });
      child.stdin.write(`${line}\n${mark}\n`);
    });
  }

  #start(): ChildProcessWithoutNullStreams {
    const [program = 'nft', ...args] = this.#argv;
    // Interactive nft writes a command history to the home directory.
    const env = { ...process.env, HOME: '/nonexistent' };
    const child = spawn(program, args, { stdio: 'pipe', env });
    this.#child = child;
    this.#hasAnswered = false;
    const lost = (why: string): void => {
      if (this.#child === child) this.#lose(new CodedError('host/network', `nft: ${why}`));
    };
    // First, because a process that has run out of file descriptors gets no pipes.
    child.once('error', (error) => lost(error.message));
    child.stdout.resume();
    child.stderr.on('data', (chunk: Buffer) => {
      if (this.#child !== child) return;
      this.#text += chunk.toString('utf8');
      if (this.#text.length > answerBytesMax) return lost('its answer is too long');
      this.#take();
    });
    child.stdin.on('error', (error) => lost(error.message));
    child.once('close', (code) => lost(`ended with ${code}`));
    // The session must not keep the process alive: gates close by their timeouts.
    child.unref();
    for (const pipe of [child.stdin, child.stdout, child.stderr]) {
      if (pipe instanceof Socket) pipe.unref();
    }
    return child;
  }

  /** Delivers each reply whose end mark is complete: error line, quoted token, line of carets. */
  #take(): void {
    for (let head = this.#queue[0]; head !== undefined; head = this.#queue[0]) {
      const end = new RegExp(`(?:^|\\n)Error: syntax error[^\\n]*\\n${head.mark}\\n[ ^]*\\n`).exec(
        this.#text,
      );
      if (end === null) return;
      const complaint = this.#text.slice(0, end.index).trim();
      this.#text = this.#text.slice(end.index + end[0].length);
      this.#queue.shift();
      this.#hasAnswered = true;
      clearTimeout(head.timer);
      head.resolve(complaint);
    }
  }

  #lose(error: CodedError): void {
    this.#child?.kill('SIGKILL');
    this.#child = null;
    this.#text = '';
    const waiting = this.#queue;
    this.#queue = [];
    for (const { timer, reject } of waiting) {
      clearTimeout(timer);
      reject(error);
    }
  }

  /** Ends the child; rules stay as they are. */
  close(): void {
    this.#isClosed = true;
    this.#lose(sessionClosed());
  }
}
