/** Runs a guest's checks, and confirms that a failure is the guest's own. */
import { existsSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { readFailure } from '../../../contracts/failures.ts';
import type { GuestCheck, HealthPolicy } from '../../../contracts/health/policy.ts';
import type { VmName } from '../../../contracts/identity.ts';
import { describeCheck } from '../../../contracts/recovery/plan.ts';
import type { NicSpec } from '../../../contracts/runner.ts';
import { disconnectedPath, readRestoreRecord } from '../../hypervisor/disk/restore-record.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import { askGuestAgent } from '../../hypervisor/qmp/guest-agent.ts';
import { isLeasePaused } from '../fencing/lease-keeper.ts';
import { frozenFlagPath } from '../recovery/replication/guest-freeze.ts';
import { findPath, probeNetwork, type CheckResult, type ProbePath } from './network-probe.ts';
import { countSent, listenMs, testPath } from './path-test.ts';
import type { Round, Verdict } from './verdict.ts';

export interface CheckedGuest {
  readonly vm: VmName;
  readonly policy: HealthPolicy;
  readonly nics: readonly NicSpec[];
}

/** `booted`: the guest has rebooted by itself since its checks last passed. */
export type Confirmation = Round | { readonly kind: 'booted'; readonly atMs: number };

export interface CheckedHost {
  readonly hypervisor: Pick<Hypervisor, 'paths' | 'tapName' | 'monitor'>
    & { readonly config: Pick<Hypervisor['config'], 'bridges'> };
  readonly isMoving: (vm: VmName) => boolean;
}

const interfacesKeptMs = 5_000;
const chardevs = z.array(z.object({ label: z.string(), 'frontend-open': z.boolean() }));

const unknown = (detail: string) => ({ kind: 'unknown', detail } as const);

/** A failure outranks a check that could not run. */
function roundOf({ checks }: HealthPolicy, results: readonly CheckResult[]): Round {
  const others = results.flatMap((result, index) => (result.kind === 'passed' ? [] : {
    kind: result.kind === 'unknown' ? result.kind : 'failed' as const,
    detail: `${describeCheck(checks[index] ?? {})}: ${result.detail}`,
  }));
  return others.find(({ kind }) => kind === 'failed') ?? others[0] ?? { kind: 'passed' };
}

export class GuestChecks {
  readonly #host: CheckedHost;
  #network = { interfaces: networkInterfaces(), text: '', atMs: -Infinity };
  #paths = new WeakMap<GuestCheck, ProbePath | string>();

  constructor(host: CheckedHost) {
    this.#host = host;
  }

  /** Touches neither files nor the VMM, so that many guests cost little. */
  async run(guest: CheckedGuest): Promise<Round> {
    return roundOf(
      guest.policy, await Promise.all(guest.policy.checks.map((one) => this.#check(guest, one))));
  }

  /** Repeats a failed round, and returns `failed` only if nothing but the guest explains it. */
  async confirm(guest: CheckedGuest, verdict: Verdict): Promise<Confirmation> {
    const before = await this.#explanation(guest.vm, verdict);
    if (before !== null) return before;
    const results: CheckResult[] = [];
    // One at a time, because checks of one address share its neighbour entry.
    for (const check of guest.policy.checks) {
      results.push(await this.#retry(guest, check));
    }
    const isAlive = results.some(({ kind }) => kind === 'passed' || kind === 'answered');
    const round = roundOf(guest.policy, results.map((result) => (result.kind === 'silent' && isAlive
      ? unknown(`${result.detail}, but the guest answers another check`) : result)));
    return round.kind === 'failed' ? await this.#explanation(guest.vm, verdict) ?? round : round;
  }

  #pathOf({ nics }: CheckedGuest, check: GuestCheck): ProbePath | string {
    if (performance.now() > this.#network.atMs + interfacesKeptMs) {
      const interfaces = networkInterfaces();
      const text = JSON.stringify(interfaces);
      if (text !== this.#network.text) this.#paths = new WeakMap();
      this.#network = { interfaces, text, atMs: performance.now() };
    }
    const { bridges } = this.#host.hypervisor.config;
    const path = this.#paths.get(check) ?? findPath(check, nics, { ...this.#network, bridges });
    this.#paths.set(check, path);
    return path;
  }

  async #check(guest: CheckedGuest, check: GuestCheck, localPort?: number): Promise<CheckResult> {
    const { vm, policy: { timeout: timeoutMs } } = guest;
    if (check.agent === true) {
      return askGuestAgent(this.#host.hypervisor.paths(vm).agentSocket, 'guest-ping', { timeoutMs })
        .then(() => ({ kind: 'passed' }), () => ({ kind: 'silent', detail: 'no answer' }));
    }
    const path = this.#pathOf(guest, check);
    return typeof path === 'string' ? unknown(path)
      : probeNetwork(check, path, timeoutMs, localPort);
  }

  async #retry(guest: CheckedGuest, check: GuestCheck): Promise<CheckResult> {
    if (check.agent === true) return this.#retryAgent(guest, check);
    const path = this.#pathOf(guest, check);
    return typeof path === 'string' ? unknown(path) : testPath(path, {
      tap: this.#host.hypervisor.tapName(guest.vm, path.nic.name),
      probe: (port) => this.#check(guest, check, port),
    });
  }

  async #retryAgent(guest: CheckedGuest, check: GuestCheck): Promise<CheckResult> {
    const [{ hypervisor }, { vm, nics }] = [this.#host, guest];
    const countAll = async (): Promise<number> => (await Promise.all(
      nics.map(({ name }) => countSent(hypervisor.tapName(vm, name)))))
      .reduce((sum, sent) => sum + sent, 0);
    const sentBefore = await countAll();
    const [result] = await Promise.all([this.#check(guest, check), sleep(listenMs)]);
    if (result.kind === 'passed') return result;
    if (await countAll() > sentBefore) return unknown('no answer, but the guest is alive');
    const { qmp } = await hypervisor.monitor(vm);
    const channel = (await qmp.execute('query-chardev', { reply: chardevs }))
      .find(({ label }) => label === 'agent');
    return channel?.['frontend-open'] === true ? result : unknown('it does not run in the guest');
  }

  /** What the host does to the VM, or knows of its VMM, that accounts for a failed check. */
  async #explanation(vm: VmName, { passedAtMs }: Verdict): Promise<Confirmation | null> {
    const { hypervisor, isMoving } = this.#host;
    const paths = hypervisor.paths(vm);
    if (isMoving(vm)) return unknown('it is migrating');
    if (existsSync(frozenFlagPath(paths))) return unknown('it is frozen for a recovery point');
    if (existsSync(disconnectedPath(paths))) return unknown('its network is disconnected');
    if (await readRestoreRecord(paths) !== null) return unknown('its disks are being restored');
    const isPaused = (): Promise<boolean | null> => isLeasePaused(paths.guardSocket);
    const pause = await isPaused();
    if (pause !== false) return unknown(pause ? 'its lease has expired' : 'its VMM does not run');
    try {
      const monitor = await hypervisor.monitor(vm);
      const runState = await monitor.runState();
      if (runState !== 'running') return unknown(`its VMM is ${runState}`);
      const atMs = monitor.qmp.seenSince('RESET', 0).at(-1)?.receivedAtMs ?? -Infinity;
      return passedAtMs !== null && atMs > passedAtMs ? { kind: 'booted', atMs } : null;
    } catch (error) {
      const isHung = readFailure(error)?.code === 'vmm/timeout' && await isPaused() === false;
      return isHung && !isMoving(vm) ? { kind: 'failed', detail: 'its VMM does not respond' }
        : unknown('its VMM cannot be asked');
    }
  }
}
