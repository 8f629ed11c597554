/**
 * The runner's QMP connections, one per VM and kept open: a VMM serves one client at a time, so a
 * second connection would wait for the first to close.
 */
import { CodedError } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import { retryOnError } from '../../lib/poll.ts';
import { isVmmAlive, launchTimeoutMs, startFailure, type GuardedVmm } from './guard-process.ts';
import { QmpClient } from './qmp/client.ts';
import type { VmPaths } from './vm-directory.ts';
import { VmMonitor } from './vm-monitor.ts';

/** A fresh VMM is asked so often whether its monitor listens, ms. */
const retryEveryMs = 10;

/** One connection per VM. */
export class MonitorConnections {
  readonly #kept = new Map<VmName, VmMonitor>();
  readonly #connecting = new Map<VmName, Promise<VmMonitor>>();
  readonly #onGone: (vm: VmName) => void;

  /** `onGone` is called for connections that the VMM closed. */
  constructor(onGone: (vm: VmName) => void) {
    this.#onGone = onGone;
  }

  /**
   * Returns the open connection, or a new one to the socket that `locate` returns. Concurrent
   * callers share it. Failures: those of `locate`, vmm/gone, vmm/timeout, vmm/protocol.
   */
  async get(vm: VmName, locate: () => Promise<string>): Promise<VmMonitor> {
    const kept = this.#kept.get(vm);
    if (kept !== undefined && kept.qmp.failure === null) return kept;
    const connect = async (): Promise<VmMonitor> =>
      this.#keep(vm, await QmpClient.connect({ socketPath: await locate() }));
    const connecting = this.#connecting.get(vm)
      ?? connect().finally(() => this.#connecting.delete(vm));
    this.#connecting.set(vm, connecting);
    return connecting;
  }

  /** Connects to a VMM that was started a moment ago. Failure: vm/start-failed with its log. */
  async awaitFresh(vm: VmName, paths: VmPaths, guard: GuardedVmm): Promise<VmMonitor> {
    const isTransient = (error: unknown): boolean =>
      error instanceof CodedError && ['vmm/gone', 'vm/not-running'].includes(error.code);
    // A status check may connect first, or be under way from before the VMM ran.
    const connect = (): Promise<VmMonitor> =>
      this.get(vm, () => Promise.resolve(paths.qmpSocket)).catch(async (error: unknown) => {
        const hasEnded = isTransient(error) && !(await isVmmAlive(guard));
        throw hasEnded ? await startFailure(paths, 'the VMM ended') : error;
      });
    return retryOnError(connect,
      { timeoutMs: launchTimeoutMs, intervalMs: retryEveryMs, isTransient });
  }

  #keep(vm: VmName, qmp: QmpClient): VmMonitor {
    const monitor = new VmMonitor(qmp);
    this.#kept.set(vm, monitor);
    void qmp.gone.then(() => {
      if (this.#kept.get(vm) !== monitor) return;
      this.#kept.delete(vm);
      this.#onGone(vm);
    });
    return monitor;
  }

  /** Closes the connection to one VM; its VMM keeps running. */
  forget(vm: VmName): void {
    this.#kept.get(vm)?.qmp.close();
    this.#kept.delete(vm);
  }

  /** Ends all connections. */
  close(): void {
    for (const vm of this.#kept.keys()) this.forget(vm);
  }
}
