/** A worker's connection to Temporal: waits for the server, and follows renewed credentials. */
import { isDeepStrictEqual } from 'node:util';
import { NativeConnection } from '@temporalio/worker';
import type { NativeConnectionOptions, Worker } from '@temporalio/worker';
import type { Logger } from 'pino';
import { frontsOf, temporalConnectionOptions } from '../client/temporal/connection.ts';
import type { TemporalTarget } from '../client/temporal/target.ts';
import { tunnelTo, type FrontTunnel, type TunnelUser } from '../client/temporal/front-tunnel.ts';
import { CodedError } from '../contracts/failures.ts';
import { retryOnError } from '../lib/poll.ts';

const retryEveryMs = 500;
const logEveryMs = 10_000;
const credentialsPollMs = 2_000;

interface Route {
  readonly options: NativeConnectionOptions;
  readonly tunnel?: FrontTunnel;
}

/** Through the tunnel if there is a list of control machines, and else directly. */
export async function routeTo(target: TemporalTarget, user: TunnelUser): Promise<Route> {
  const [options, fronts] = [await temporalConnectionOptions(target), frontsOf(target)];
  if (fronts === null) return { options };
  const tunnel = await tunnelTo(fronts, user);
  const { address: targetHost, username, password } = tunnel;
  const proxy = { type: 'http-connect', targetHost, basicAuth: { username, password } } as const;
  return { tunnel, options: { address: target.address, tls: false, proxy } };
}

export class WorkerConnection {
  readonly #route: () => Promise<Route>;
  readonly #log: Logger;
  #options: NativeConnectionOptions;
  #current: NativeConnection;
  #timer: NodeJS.Timeout | undefined;

  private constructor(
    route: () => Promise<Route>, log: Logger, options: NativeConnectionOptions,
    connection: NativeConnection,
  ) {
    this.#route = route;
    this.#log = log;
    this.#options = options;
    this.#current = connection;
  }

  /**
   * Waits without limit, because after a reboot Temporal may start later, and systemd gives up on a
   * service that keeps exiting. Throws `input/invalid` for wrong settings.
   */
  static open(
    target: TemporalTarget, log: Logger, user: TunnelUser = 'worker',
  ): Promise<WorkerConnection> {
    const route = (): Promise<Route> => routeTo(target, user);
    let last: Route | undefined;
    let loggedAtMs = -Infinity;
    return retryOnError(async () => {
      last = await route();
      const { options } = last;
      return new WorkerConnection(route, log, options, await NativeConnection.connect(options));
    }, {
      timeoutMs: Infinity, intervalMs: retryEveryMs,
      isTransient: (error) => {
        if (error instanceof CodedError) return false;
        if (performance.now() - loggedAtMs < logEveryMs) return true;
        loggedAtMs = performance.now();
        const reason = last?.tunnel?.problem() ?? String(error);
        log.warn({ address: target.address, reason }, 'waiting for Temporal');
        return true;
      },
    });
  }

  get current(): NativeConnection {
    return this.#current;
  }

  /**
   * Gives the worker a new connection whenever certificate or API key change. Calls in flight end
   * on the old one, and running activities are not interrupted. A tunnel needs none, because it
   * reads the certificate whenever it connects.
   */
  follow(worker: Worker): void {
    this.#timer = setTimeout(() => {
      this.#replace(worker).catch((error: unknown) => {
        this.#log.warn({ reason: String(error) }, 'new Temporal credentials do not work yet');
      }).finally(() => this.#timer?.refresh());
    }, credentialsPollMs).unref();
  }

  async #replace(worker: Worker): Promise<void> {
    const { options } = await this.#route();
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
