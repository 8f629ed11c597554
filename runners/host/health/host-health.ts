/**
 * Health checks of what the runner has set up or found at its start, and the host may have changed
 * since. docs/operations/host-changes.md lists them.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Counter, type Registry } from 'prom-client';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { LedgerKeeping } from '../../../contracts/ledger-group.ts';
import { databaseCheck } from '../../../contracts/status/database-health.ts';
import { storeWaitCheck } from '../../../contracts/status/store-wait.ts';
import { readGuard } from '../../hypervisor/guard-process.ts';
import { denyIpTraffic, isInRunnerService, moveToOwnScope } from '../../hypervisor/vm-scope.ts';
import { segmentPorts } from '../../segments.ts';
import type { HealthCheck } from '../../telemetry.ts';
import type { HostContext } from '../host-context.ts';
import { localSocketOf } from '../local-api.ts';
import { PointServers } from '../recovery/restore/point-servers.ts';
import type { Restores } from '../recovery/restore/restores.ts';
import { databaseProblems } from './database.ts';
import { FailedUnits, showUnits } from './failed-units.ts';
import { HealthReporter } from './health-reporter.ts';
import { LostKeys } from './lost-keys.ts';
import { NetworkKeeper, type VmNetwork } from './network-keeper.ts';

/** systemd is asked by starting a program, which is too costly for every health check. */
const systemdEveryMs = 10_000;
const keysEveryMs = 10_000;

type Problems = readonly string[];
type Checks = Readonly<Record<string, HealthCheck>>;

const textOf = (error: unknown): string =>
  (error instanceof CodedError ? error.detail : String(error));

const failsWith = (find: () => Problems | Promise<Problems>): HealthCheck => async () => {
  const problems = await find();
  if (problems.length > 0) throw new Error(problems.join('; '));
};

/** A listener outlives its address without an error, but a new one cannot be bound. */
async function isLocalAddress(address: string): Promise<boolean> {
  const socket = createSocket(isIP(address) === 6 ? 'udp6' : 'udp4');
  return once(socket.bind(0, address), 'listening')
    .then(() => true, ({ code }: NodeJS.ErrnoException) => code !== 'EADDRNOTAVAIL')
    .finally(() => socket.close());
}

export function registerRepairMetrics(
  registry: Registry, counts: () => Readonly<Record<string, number>>,
): void {
  new Counter({
    name: 'novacron_host_repairs_total', registers: [registry], labelNames: ['what'],
    help: 'Repairs after another program changed the NIC gate, a tap\'s bridge or a VM\'s route',
    collect() {
      this.reset();
      for (const [what, count] of Object.entries(counts())) this.inc({ what }, count);
    },
  });
}

export interface HostHealthParts {
  readonly context: HostContext;
  readonly network: VmNetwork;
  readonly ledger: Pick<LedgerKeeping, 'reportHealth'>;
  readonly registry: Registry;
  readonly restores: Restores;
}

export class HostHealth {
  readonly checks: Checks;
  readonly #context: HostContext;
  readonly #network: NetworkKeeper;
  readonly #reporter: HealthReporter;
  readonly #pointServers: PointServers;
  readonly #lostKeys: LostKeys;
  readonly #closed = new AbortController();
  #ofSystemd: { readonly units: Problems; readonly scopes: Problems } = { units: [], scopes: [] };

  constructor({ context, network, ledger, registry, restores }: HostHealthParts) {
    const { config, hypervisor, log } = this.#context = context;
    const repairs = { tap: 0, route: 0 };
    registerRepairMetrics(registry, () => ({ ...repairs, gate: network.nicGate.lossCount }));
    this.#network = new NetworkKeeper({
      ...network, hypervisor, log, segments: segmentPorts(config),
      onRepair: (what, count) => { repairs[what] += count; },
    });
    this.#reporter = new HealthReporter({ ledger, log, isEdge: config.edge });
    this.#pointServers = new PointServers(context, restores);
    this.#lostKeys = new LostKeys(hypervisor);
    const devices = ['/dev/net/tun', '/dev/userfaultfd',
      ...config.accelerator === 'kvm' ? ['/dev/kvm'] : [],
      ...config.vhostNet ? ['/dev/vhost-net'] : []].filter((path) => existsSync(path));
    this.checks = {
      gate: network.nicGate.check,
      network: failsWith(() => [...this.#network.problems, ...network.firewalls.problems]),
      addresses: failsWith(() => this.#lostAddresses()),
      files: failsWith(() => this.#lostFiles()),
      devices: failsWith(() =>
        devices.filter((path) => !existsSync(path)).map((path) => `${path} is gone`)),
      keys: failsWith(() => this.#lostKeys.problems),
      units: failsWith(() => this.#ofSystemd.units),
      scopes: failsWith(() => this.#ofSystemd.scopes),
      [databaseCheck]: failsWith(() => databaseProblems(config.name, config.tls.caPath)),
      [storeWaitCheck]: this.#pointServers.check,
      // An edge host reports its clock in its journal.
      ...config.edge ? {} : { clock: this.#reporter.checkClock },
    };
  }

  /** Starts reporting these checks and `others` to the ledger. */
  start(others: Checks): void {
    void this.#followSystemd();
    void this.#followKeys();
    void this.#pointServers.run(this.#closed.signal);
    void this.#reporter.run({ ...this.checks, ...others }, this.#closed.signal);
  }

  /** To be called when the runner has become ready. */
  recheck(): void {
    this.#reporter.wake();
  }

  close(): void {
    this.#closed.abort();
    this.#network.close();
  }

  async #lostAddresses(): Promise<Problems> {
    const { peer, lanes } = this.#context.config;
    return (await Promise.all([...new Set([peer.address, lanes.address])].map(async (address) =>
      (await isLocalAddress(address)
        ? [] : `the runner listens on ${address}, which no interface has`)))).flat();
  }

  async #lostFiles(): Promise<Problems> {
    const { hypervisor, baselines, config: { memoryDir } } = this.#context;
    const unmounted = await hypervisor.requireDirectories().then(() => null, textOf);
    if (unmounted !== null) return [unmounted];
    if (!existsSync(join(memoryDir, '.baselines'))) await baselines.open();
    const socket = localSocketOf(this.#context.config);
    const ofVms = await Promise.all((await hypervisor.living()).map(async (vm) => {
      const { memoryPath = null } = await hypervisor.identity(vm).catch(() => null) ?? {};
      return memoryPath === null || existsSync(memoryPath) || await hypervisor.vmmPid(vm) === null
        ? [] : `the memory file of ${vm} was deleted: reboot the VM before it must migrate`;
    }));
    return [...existsSync(socket) ? [] : [`${socket} was deleted: restart the runner`],
      ...ofVms.flat()];
  }

  async #followKeys(): Promise<void> {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      // The check `files` reports a directory that cannot be read.
      await this.#lostKeys.update(performance.now()).catch(() => undefined);
      await sleep(keysEveryMs, undefined, { signal }).catch(() => undefined);
    }
  }

  async #followSystemd(): Promise<void> {
    if (!await isInRunnerService('self')) return;
    const [failed, { signal }] = [new FailedUnits(), this.#closed];
    const inherited = new Set(await this.#context.hypervisor.living().catch(() => []));
    while (!signal.aborted) {
      const units = await showUnits().then((shown) => failed.judge(shown, performance.now()),
        (error: unknown) => [`systemd does not answer: ${textOf(error)}`]);
      const scopes = [];
      for (const vm of await this.#context.hypervisor.living().catch(() => [])) {
        scopes.push(...await this.#moveToScope(vm));
      }
      for (const vm of inherited) {
        const problems = await this.#denyIpTraffic(vm);
        if (problems.length === 0) inherited.delete(vm);
        scopes.push(...problems);
      }
      this.#ofSystemd = { units, scopes };
      await sleep(systemdEveryMs, undefined, { signal }).catch(() => undefined);
    }
  }

  async #denyIpTraffic(vm: VmName): Promise<Problems> {
    try {
      const guard = await readGuard(this.#context.hypervisor.paths(vm));
      if (guard !== null) await denyIpTraffic(vm, guard);
      return [];
    } catch (error) {
      return [`the scope of ${vm} may allow IP traffic; migrate the VM (${textOf(error)})`];
    }
  }

  /** The first attempt, at the VM's start, may have failed. */
  async #moveToScope(vm: VmName): Promise<Problems> {
    try {
      const { hypervisor } = this.#context;
      const guard = await readGuard(hypervisor.paths(vm));
      if (guard !== null) await moveToOwnScope(vm, guard, await hypervisor.spec(vm));
      return [];
    } catch (error) {
      // The detail begins with the whole command.
      const reason = textOf(error).split(': ').at(-1);
      return [`${vm} is in the runner's control group; is D-Bus running? (${reason})`];
    }
  }
}
