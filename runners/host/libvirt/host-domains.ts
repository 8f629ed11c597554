/** The protected libvirt domains of this host: finds them, follows them, and lets go of them. */
import { readdir, rm, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from 'pino';
import type { Steps } from '../../../activities/host-activities.ts';
import { isVmName, type HostName, type VmName } from '../../../contracts/identity.ts';
import type { DomainHostActivities } from '../../../contracts/libvirt/plan.ts';
import type { Ledger, VmEntry, VmSummary } from '../../../contracts/ownership.ts';
import type { HostFacts } from '../../../contracts/runner.ts';
import { hostKey } from '../../../contracts/vm-index/query.ts';
import type { HostReplication } from '../recovery/replication/host-replication.ts';
import { Checkpoints, removeStoredBitmaps } from './checkpoints.ts';
import { planDomains } from './domain-plans.ts';
import { DomainReplicator } from './domain-replicator.ts';
import { observeDomain } from './domain-view.ts';
import { removeCrashedJobs } from './process-directories.ts';
import { readTracking, trackingPath } from './tracking-record.ts';
import { domainDirectory, domainsDirectory, Libvirt } from './virsh.ts';

const scanEveryMs = 2_000;
/** The images and the definition of a domain that is shut off can change without an event. */
const recheckEveryMs = 60_000;
/** A migration's target and a starting domain are active before they hold the guest. */
const arriving = ['migrating', 'starting up', 'post-copy', 'post-copy failed'];
/** The files of a domain's directory that replication makes. */
const ownFiles = /\.copy(\.\w+)?$|^(novacron-.*|backup)\.xml$|^(job\.lock|live-pass|frozen)$/;

/** Keeps a domain that was recovered elsewhere from starting on this host. */
export interface DomainFence {
  /** What `install` would change on this host, one line each. */
  plan(): string[] | Promise<string[]>;
  /** Before each point, so it must be quick when there is nothing to do. */
  install(entry: VmEntry): Promise<void>;
  /** By `unprotect`, when the entry has no policy any more. */
  remove(entry: VmEntry): Promise<void>;
}

export interface DomainOptions {
  readonly host: HostName;
  readonly facts: HostFacts;
  readonly stateDir: string;
  readonly libvirtRoot: string;
  readonly ledger: Pick<Ledger, 'listVms' | 'readVm' | 'watchVm' | 'propose'>;
  readonly replication: HostReplication;
  readonly log: Logger;
}

interface Followed {
  readonly replicator: DomainReplicator;
  watch: AbortController | null;
  isActive: boolean | null;
  recheckAtMs: number;
  letGoAtMs: number;
}

export class HostDomains {
  readonly libvirt: Libvirt;
  readonly #options: DomainOptions;
  readonly #followed = new Map<VmName, Followed>();
  #fence: DomainFence | null = null;
  #timer: NodeJS.Timeout | null = null;
  #sweepAtMs = 0;

  constructor(options: DomainOptions) {
    this.#options = options;
    this.libvirt = new Libvirt(options.libvirtRoot);
    options.replication.onDomainRequest(({ vm }) => void this.#follow(vm));
  }

  use(fence: DomainFence): void {
    this.#fence = fence;
  }

  start(): void {
    let round: Promise<void> | null = null;
    const scan = (): void => {
      round ??= this.#scan().catch((error: unknown) => {
        this.#options.log.debug({ error: String(error) }, 'listing the domains failed');
      }).finally(() => { round = null; });
    };
    this.#timer = setInterval(scan, scanEveryMs);
    scan();
  }

  steps(): Steps<DomainHostActivities> {
    return {
      planDomains: async (query) => ({
        domains: await planDomains({ ...this.#options, libvirt: this.libvirt }, query),
        installs: await this.#fence?.plan() ?? [],
      }),
      untrackDomain: async ({ vm }) => {
        const entry = await this.#options.ledger.readVm(vm);
        if (entry?.libvirt === undefined || entry.protection !== undefined) return;
        await this.#untrack(vm, entry.libvirt.state === 'left' ? null : entry.libvirt.uuid);
        await this.#fence?.remove(entry);
        await rmdir(this.#directory(vm)).catch(() => undefined);
      },
    };
  }

  #directory(vm: VmName): string {
    return domainDirectory(this.#options.stateDir, vm);
  }

  #follow(vm: VmName): Followed {
    const { replication, facts, ledger } = this.#options;
    const followed = this.#followed.get(vm) ?? {
      watch: null, isActive: null, recheckAtMs: performance.now() + recheckEveryMs, letGoAtMs: 0,
      replicator: replication.attach(vm, (parts) => new DomainReplicator(vm, parts, {
        libvirt: this.libvirt, directory: this.#directory(vm), facts, ledger,
        fence: async (entry) => this.#fence?.install(entry),
      })),
    };
    this.#followed.set(vm, followed);
    if (followed.watch === null) void this.#watch(vm, followed);
    return followed;
  }

  /** The watch survives outages of the ledger; the next scan replaces one that has failed. */
  async #watch(vm: VmName, followed: Followed): Promise<void> {
    const { ledger, replication, log } = this.#options;
    const { signal } = followed.watch = new AbortController();
    try {
      for await (const entry of ledger.watchVm(vm, signal)) {
        followed.replicator.follow(entry);
        replication.events.emit('entry', vm, entry);
      }
    } catch (error) {
      log.warn({ vm, error: String(error) }, 'following the ledger failed');
    } finally {
      followed.watch = null;
    }
  }

  async #drop(vm: VmName): Promise<void> {
    const followed = this.#followed.get(vm);
    this.#followed.delete(vm);
    this.#options.replication.detach(vm);
    followed?.watch?.abort();
    await followed?.replicator.suspended(async () => followed.replicator.follow(null));
  }

  async #scan(): Promise<void> {
    const { host, ledger, stateDir } = this.#options;
    const names = await readdir(domainsDirectory(stateDir)).catch(() => []);
    if (!this.libvirt.isInstalled && names.length + this.#followed.size === 0) return;
    // Also without libvirt or the ledger, so that the status of a domain says what is wrong.
    for (const vm of names.filter(isVmName) as VmName[]) {
      if (await readTracking(this.#directory(vm)) !== null) this.#follow(vm);
    }
    const entries = (await ledger.listVms({ keys: [hostKey(host), 'left'], form: 'summary' }))
      .filter(({ libvirt }) => libvirt !== undefined);
    for (const { vm, libvirt } of entries) if (libvirt?.host === host) this.#follow(vm);
    if (entries.length + this.#followed.size === 0) return;
    const active = new Set((await this.libvirt.domains('active')).map(({ uuid }) => uuid));
    await this.#sweep();
    for (const [vm, followed] of this.#followed) {
      const { libvirt } = entries.find((entry) => entry.vm === vm) ?? {};
      if (libvirt?.host === host) this.#noteState(followed, active.has(libvirt.uuid));
      else if (performance.now() >= followed.letGoAtMs) {
        followed.letGoAtMs = performance.now() + recheckEveryMs;
        await this.#letGo(vm).catch(this.#warn(vm, 'the bitmaps of a domain were left for now'));
      }
    }
    for (const entry of entries) {
      if (entry.libvirt?.host === host || !active.has(entry.libvirt?.uuid ?? '')) continue;
      await this.#claim(entry).catch(this.#warn(entry.vm, 'claiming an arrived domain failed'));
    }
  }

  async #sweep(): Promise<void> {
    if (performance.now() < this.#sweepAtMs) return;
    try {
      await removeCrashedJobs(this.libvirt);
      this.#sweepAtMs = Infinity;
    } catch (error) {
      this.#sweepAtMs = performance.now() + recheckEveryMs;
      this.#options.log.warn({ error: String(error) }, 'scratch files of a crash are left for now');
    }
  }

  #warn(vm: VmName, message: string): (error: unknown) => void {
    return (error) => this.#options.log.warn({ vm, error: String(error) }, message);
  }

  #noteState(followed: Followed, isActive: boolean): void {
    const isDue = !isActive && performance.now() >= followed.recheckAtMs;
    if (isDue) followed.recheckAtMs = performance.now() + recheckEveryMs;
    if (followed.isActive === !isActive) followed.replicator.noteChange(isActive);
    else if (isDue) followed.replicator.wake();
    [followed.isActive, followed.letGoAtMs] = [isActive, 0];
  }

  /** Takes over the protection of a domain that `virsh migrate` has brought here. */
  async #claim({ vm, epoch, libvirt }: VmSummary): Promise<void> {
    const { ledger } = this.#options;
    const found = libvirt?.state === 'left' ? await this.libvirt.state(libvirt.uuid) : null;
    if (found === null || arriving.includes(found.reason)) return;
    const entry = await ledger.readVm(vm);
    if (entry?.libvirt === undefined || entry.ceded !== undefined) return;
    const { spec, libvirt: { domain } } = entry;
    await ledger.propose([{ kind: 'libvirt-report', vm, epoch, spec, domain, state: 'running' }]);
  }

  /** For a domain that has migrated, was recovered, or was unprotected while this host was away. */
  async #letGo(vm: VmName): Promise<void> {
    const entry = await this.#options.ledger.readVm(vm);
    if (entry?.libvirt?.host === this.#options.host) return;
    // Images on shared storage may be in use on the domain's new host.
    const uuid = entry?.libvirt === undefined
      ? (await readTracking(this.#directory(vm)))?.uuid : undefined;
    await this.#untrack(vm, uuid ?? null);
    await rmdir(this.#directory(vm)).catch(() => undefined);
    await this.#drop(vm);
  }

  /** Removes the runner's files, and with a UUID also its bitmaps from that domain. */
  async #untrack(vm: VmName, uuid: string | null): Promise<void> {
    const [{ libvirt }, { replicator }, directory] = [this, this.#follow(vm), this.#directory(vm)];
    await replicator.suspended(async () => {
      const isTracked = uuid !== null && await readTracking(directory) !== null;
      const view = isTracked ? await observeDomain(libvirt, uuid) : null;
      if (view?.process) await replicator.captureOf(view.uuid, view.process).removeTracking(view);
      else if (view !== null && view.reason !== 'migrated') {
        await new Checkpoints({ libvirt, uuid: view.uuid, directory }).undefineLeft();
        for (const disk of view.disks) await removeStoredBitmaps(disk);
      }
      const files = (await readdir(directory).catch(() => [])).filter((one) => ownFiles.test(one));
      for (const name of files) await rm(join(directory, name), { force: true });
      await rm(trackingPath(directory), { force: true });
    });
  }

  /** The bitmaps stay in the domains for the next runner. */
  async close(): Promise<void> {
    if (this.#timer !== null) clearInterval(this.#timer);
    await Promise.all([...this.#followed.keys()].map((vm) => this.#drop(vm)));
  }
}
