/**
 * One `novacron-replica` process. Each request and each reply is a JSON frame followed by a frame
 * of bytes. Requests run concurrently. Secrets travel on standard input, never in arguments.
 */
import { spawn } from 'node:child_process';
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { CodedError } from '../../contracts/failures.ts';
import type { RepositoryAccess } from '../../contracts/recovery/repository.ts';
import { nativeProgram } from '../installation.ts';
import { FrameCutter, frameHead } from '../rpc/frames.ts';
import { PendingCalls } from '../rpc/pending-calls.ts';
import { errorOf, type WireFailure } from '../rpc/wire-failure.ts';
import { withSharingUmask } from './shared-directory.ts';

/** The same limit as in native/replica/src/lib.rs. */
const frameBytesMax = 64 << 20;

interface Reply {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: WireFailure;
}

export class ReplicaProcess {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #calls = new PendingCalls<{ op: string; input: object; data: Uint8Array }>();
  readonly #ended: Promise<void>;

  constructor(access: RepositoryAccess, { detached = false } = {}) {
    const program = nativeProgram('replica');
    this.#child = spawn(...withSharingUmask(program, access.url), { detached });
    const cutter = new FrameCutter(frameBytesMax);
    const frames: Buffer[] = [];
    let said = '';
    this.#child.stdout.on('data', (chunk: Buffer) => {
      frames.push(...cutter.push(chunk));
      while (frames.length >= 2) this.#settle(...frames.splice(0, 2) as [Buffer, Buffer]);
    });
    this.#child.stderr.on('data', (chunk: Buffer) => { said = `${said}${chunk}`.slice(-500); });
    // The process's exit reports a broken pipe.
    this.#child.stdin.on('error', () => undefined);
    this.#ended = new Promise((resolve) => {
      const end = (failure: CodedError): void => {
        this.#calls.end(this.#child.killed
          ? new CodedError('repository/interrupted', 'the operation was cancelled') : failure);
        resolve();
      };
      this.#child.on('error', (error) =>
        end(new CodedError('host/program-missing', program, error)));
      this.#child.on('close', (code, signal) => end(new CodedError('repository/interrupted',
        `novacron-replica ended with ${signal ?? `exit code ${code}`} ${said}`.trim())));
    });
    this.#send(access, Buffer.alloc(0));
    this.#calls.attach((id, { op, input, data }) => this.#send({ id, op, input }, data));
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  #send(message: object, data: Uint8Array): void {
    for (const body of [Buffer.from(JSON.stringify(message)), data]) {
      this.#child.stdin.write(frameHead(body.length));
      if (body.length > 0) this.#child.stdin.write(body);
    }
  }

  #settle(message: Buffer, data: Buffer): void {
    const { id, result, error } = JSON.parse(message.toString()) as Reply;
    if (error === undefined) this.#calls.receive(id, [result, data]);
    else this.#calls.fail(id, errorOf(error));
  }

  async exchange(
    op: string, input: object, data: Uint8Array = Buffer.alloc(0),
  ): Promise<{ result: unknown; data: Buffer }> {
    const [result, bytes] = await this.#calls.call({ op, input, data });
    return { result, data: bytes as Buffer };
  }

  async call<Result>(op: string, input: object = {}): Promise<Result> {
    return (await this.exchange(op, input)).result as Result;
  }

  /** Like `call`, but ends the process if the request fails. */
  async begin<Result>(op: string, input: object): Promise<Result> {
    return this.call<Result>(op, input).catch(async (error: unknown) => {
      await this.close();
      throw error;
    });
  }

  /** Lets the process outlive this one. */
  release(): void {
    const { stdin, stdout, stderr } = this.#child;
    for (const stream of [stdin, stdout, stderr]) stream.destroy();
    this.#child.unref();
  }

  /** Ends the process at once, which no operation on a repository needs protection from. */
  close(): Promise<void> {
    this.#child.kill('SIGKILL');
    return this.#ended;
  }
}
