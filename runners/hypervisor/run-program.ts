/**
 * Runs a short program with an argument list, never through a shell, with a time and output limit.
 */
import { execFile } from 'node:child_process';
import { CodedError, type FailureCode } from '../../contracts/failures.ts';
import { takeOrdinaryPriority } from '../cpu-priority.ts';

/** `qemu-img` on a large image takes long; everything else here ends within a second. */
const programTimeoutMsDefault = 60_000;
const outputBytesMax = 4 * 1024 * 1024;

/** How a program is run; `uid` drops root before it touches what others wrote. */
export interface ProgramOptions {
  readonly failure: FailureCode;
  /** Stands for the command line in that failure. */
  readonly failureText?: string;
  readonly environment?: Readonly<Record<string, string>>;
  /** 0 means no limit. */
  readonly timeoutMs?: number;
  /** Kills the program; once it has ended, the call throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Receives stdout as it is written. */
  readonly onOutput?: (text: string) => void;
  readonly uid?: number;
  readonly gid?: number;
  /** Keeps the runner's raised priority, so that busy guests do not delay it. */
  readonly isUrgent?: boolean;
  /** Exit codes besides 0 that count as success. */
  readonly answerCodes?: readonly number[];
}

/**
 * Returns the program's stdout. Throws `options.failure` with its stderr, or `host/program-missing`
 * if the program does not exist.
 */
export function runProgram(argv: readonly string[], options: ProgramOptions): Promise<string> {
  const [program = '', ...args] = argv;
  return new Promise((resolve, reject) => {
    options.signal?.throwIfAborted();
    // With its own `signal`, execFile sends SIGTERM and returns while the program still has locks.
    const abort = (): void => {
      child.kill('SIGKILL');
      child.stdout?.destroy();
      child.stderr?.destroy();
    };
    const child = execFile(
      program,
      args,
      {
        timeout: options.timeoutMs ?? programTimeoutMsDefault,
        maxBuffer: outputBytesMax,
        killSignal: 'SIGKILL',
        env: { ...process.env, ...options.environment },
        ...(options.uid === undefined ? {} : { uid: options.uid, gid: options.gid ?? options.uid }),
      },
      (error, stdout, stderr) => {
        options.signal?.removeEventListener('abort', abort);
        const isAnswer =
          error !== null &&
          typeof error.code === 'number' &&
          options.answerCodes?.includes(error.code) === true;
        // At the time limit Node drops unread output, also that of a program that has succeeded.
        const isWhole = child.stdout?.readableEnded === true;
        if ((error === null || isAnswer) && isWhole) return resolve(stdout);
        if (options.signal?.aborted === true) return reject(options.signal.reason as Error);
        if (error?.code === 'ENOENT') {
          return reject(new CodedError('host/program-missing', program));
        }
        const what = options.failureText ?? argv.join(' ').slice(0, 200);
        reject(
          new CodedError(
            options.failure,
            `${what}: ${stderr.trim().slice(0, 400) || (error?.message ?? 'timed out')}`,
          ),
        );
      },
    );
    options.signal?.addEventListener('abort', abort);
    if (options.onOutput !== undefined) child.stdout?.on('data', options.onOutput);
    // A conversion of an image is not in a hurry, as what this process itself does is.
    if (child.pid !== undefined && options.isUrgent !== true) takeOrdinaryPriority(child.pid);
  });
}
