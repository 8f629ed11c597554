/** A worker's connection to Temporal: waits for the server, and follows renewed credentials. */
import { isDeepStrictEqual } from 'node:util';
import { NativeConnection } from '@temporalio/worker';
import type { Worker } from '@temporalio/worker';
import type { Logger } from 'pino';
import { temporalConnectionOptions } from '../client/temporal/connection.ts';
import type { TemporalConnectionOptions, TemporalTarget } from '../client/temporal/connection.ts';
import { CodedError } from '../contracts/failures.ts';
import { retryOnError } from '../lib/poll.ts';

const retryEveryMs = 500;
const logEveryMs = 10_000;
const credentialsPollMs = 2_000;

export class WorkerConnection {
  readonly #target: TemporalTarget;
  readonly #log: Logger;
  #options: TemporalConnectionOptions;
  #current: NativeConnection;
  #timer: NodeJS.Timeout | undefined;

  private constructor(
    target: TemporalTarget, log: Logger, options: TemporalConnectionOptions,
    connection: NativeConnection,
  ) {
    this.#target = target;
    this.#log = log;
    this.#options = options;
    this.#current = connection;
  }

  /**
   * Waits without limit, because after a reboot Temporal may start later, and systemd gives up on a
   * service that keeps exiting. Throws `input/invalid` for wrong settings.
   */
  static open(target: TemporalTarget, log: Logger): Promise<WorkerConnection> {
    let loggedAtMs = -Infinity;
    return retryOnError(async () => {
      const options = await temporalConnectionOptions(target);
      return new WorkerConnection(target, log, options, await NativeConnection.connect(options));
    }, {
      timeoutMs: Infinity, intervalMs: retryEveryMs,
      isTransient: (error) => {
        if (error instanceof CodedError) return false;
        if (performance.now() - loggedAtMs < logEveryMs) return true;
        loggedAtMs = performance.now();
        log.warn({ address: target.address, reason: String(error) }, 'waiting for Temporal');
        return true;
      },
    });
  }

  get current(): NativeConnection {
    return this.#current;
  }

  /**
   * Gives the worker a new connection whenever certificate or API key change. Calls in flight end
   * on the old one, and running activities are not interrupted.
   */
  follow(worker: Worker): void {
    this.#timer = setTimeout(() => {
      this.#replace(worker).catch((error: unknown) => {
        this.#log.warn({ reason: String(error) }, 'new Temporal credentials do not work yet');
      }).finally(() => this.#timer?.refresh());
    }, credentialsPollMs).unref();
  }

  async #replace(worker: Worker): Promise<void> {
    const options = await temporalConnectionOptions(this.#target);
    if (isDeepStrictEqual(options, this.#options)) return;
    const next = await NativeConnection.connect(options);
    if (worker.getState() !== 'RUNNING') return next.close();
    const old = this.#current;
    worker.connection = next;
    [this.#current, this.#options] = [next, options];
    this.#log.info('connected to Temporal with new credentials');
    await old.close();
  }

  /** Call it after the worker has stopped. */
  async close(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    await this.#current.close();
  }
}
