/** A real control plane with simulated hosts, which can grow to thousands of VMs. */
import { execFile } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { NativeConnection, Worker } from '@temporalio/worker';
import { pino } from 'pino';
import { createHostActivities } from '../../../activities/host-activities.ts';
import {
  temporalConnectionOptions, workerDataConverter,
} from '../../../client/temporal/connection.ts';
import { hostTaskQueue, type HostName } from '../../../contracts/identity.ts';
import { timing } from '../../../contracts/limits.ts';
import { defaultRetention } from '../../../contracts/recovery/repository.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { installTemporalRuntime, pollCount } from '../../../runners/temporal-runtime.ts';
import { startControlPlane, type ControlPlane } from './control-plane.ts';
import { sampleHost, sampleProtection, sampleRepository, sampleSpec, sampleVm } from './samples.ts';
import { accepted, SimulatedHost } from './simulated-host.ts';

/** VMs that are added to the ledger at once. */
const seedCount = 50;

export class ScaleCluster {
  readonly plane: ControlPlane;
  readonly hosts = new Map<HostName, SimulatedHost>();
  /** Gets the time of each lease renewal; Infinity for a heartbeat that failed. */
  onRenewals: (timesMs: readonly number[]) => void = () => {};
  readonly #powerCuts = new Map<HostName, () => Promise<void>>();
  #seededCount = 0;

  private constructor(plane: ControlPlane) {
    this.plane = plane;
  }

  /** Once per process. It ends with `stack`. */
  static async start(stack: AsyncDisposableStack, hostCount: number): Promise<ScaleCluster> {
    await installTemporalRuntime(pino({ level: 'error' }, process.stderr));
    const cluster = new ScaleCluster(await startControlPlane(stack));
    const repository = { name: sampleRepository, url: 'file:///nonexistent', endpoint: null,
      region: null, retention: [...defaultRetention], secrets: '' };
    await accepted(cluster.plane.operator, [{ kind: 'add-repository', repository }]);
    try {
      for (let at = 0; at < hostCount; at += 1) await cluster.#addHost(at, at / hostCount);
    } finally {
      stack.defer(async () => {
        await Promise.all([...cluster.hosts.keys()].map((host) => cluster.cutPower(host)));
      });
    }
    return cluster;
  }

  /** `phase` is its place within the period of heartbeats. */
  async #addHost(number: number, phase: number): Promise<void> {
    const [name, { plane }] = [sampleHost(number), this];
    const tls = await plane.issue('host', name);
    const host = new SimulatedHost(name, plane.connect(tls));
    await host.beat();
    const target = plane.temporalFor(tls);
    const connection = await NativeConnection.connect(await temporalConnectionOptions(target));
    const worker = await Worker.create({
      connection, namespace: target.namespace, taskQueue: hostTaskQueue(name),
      activities: createHostActivities(host.steps(this.hosts), (vm) => host.ledger.readVm(vm)),
      dataConverter: workerDataConverter(plane.payloadKeysPath),
      maxConcurrentActivityTaskPolls: pollCount,
    });
    const [polling, power] = [worker.run(), new AbortController()];
    void this.#beatUntil(host, phase, power.signal);
    this.hosts.set(name, host);
    this.#powerCuts.set(name, async () => {
      power.abort();
      host.running.clear();
      worker.shutdown();
      await polling.finally(() => connection.close());
    });
  }

  /** On a fixed schedule, so that a slow answer does not spare the ledger any request. */
  async #beatUntil(host: SimulatedHost, phase: number, signal: AbortSignal): Promise<void> {
    const everyMs = timing.leaseRenewEveryMs;
    for (;;) {
      // A timer may fire a millisecond early, which would repeat the beat.
      const waitMs = everyMs - (performance.now() + phase * everyMs) % everyMs + 2;
      await sleep(waitMs, null, { ref: false });
      if (signal.aborted) return;
      void host.beat().catch(() => [Infinity]).then((timesMs) => this.onRenewals(timesMs));
    }
  }

  async cutPower(host: HostName): Promise<void> {
    const cut = this.#powerCuts.get(host);
    this.#powerCuts.delete(host);
    await cut?.();
  }

  /** Adds running, protected and labelled VMs through the ledger, without workflows. */
  async growTo(vmCount: number): Promise<void> {
    while (this.#seededCount < vmCount) {
      const [first, length] = [this.#seededCount, Math.min(seedCount, vmCount - this.#seededCount)];
      await Promise.all(Array.from({ length }, (_, at) => this.#seed(first + at)));
      this.#seededCount += length;
    }
  }

  async #seed(number: number): Promise<void> {
    const [vm, host, epoch] = [sampleVm(number), sampleHost(number % this.hosts.size), 1];
    await accepted(this.plane.control, [
      { kind: 'create', vm, host, spec: sampleSpec(number) },
      { kind: 'protect', vm, epoch, protection: sampleProtection(vm) },
      { kind: 'desire', vm, epoch, desired: 'running' },
    ]);
    await this.hosts.get(host)!.start(vm, epoch);
  }

  /** Runs `novacron … --json` as a process, and returns its last line whatever its exit code. */
  async run<Fields>(...words: string[]): Promise<Fields & { readonly ok: boolean }> {
    const argv = [
      scriptPath('cli/main.ts'), '--config', this.plane.operatorConfigPath, ...words, '--json'];
    const { stdout } = await promisify(execFile)(process.execPath, argv, { maxBuffer: 2 ** 28 })
      .catch((error: Error & { readonly stdout?: string }) =>
        (error.stdout ? { stdout: error.stdout } : Promise.reject(error)));
    return JSON.parse(stdout.trimEnd().split('\n').at(-1)!) as Fields & { readonly ok: boolean };
  }
}
