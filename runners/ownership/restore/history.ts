/** The part of the ledger's state that knows its own history, and which VMs a restore holds. */
import type { HostName, VmName } from '../../../contracts/identity.ts';
import type { LogPosition, RestoreCause } from '../../../contracts/ledger/restore.ts';
import type { HostStanding } from '../../../contracts/ownership.ts';

/** A timeline is added at the first write after each start or election. */
const timelineCountMax = 1_000;

export interface Restore {
  readonly cause: RestoreCause;
  readonly sinceMs: number;
  readonly noticedBy: HostName | null;
  /** A lost position below this timeline belongs to this restore, and begins no other. */
  readonly timeline: number;
}

export interface RestoreChange {
  /** Replaces the last restore. It holds every VM and awaits every host. */
  readonly begin?: Restore;
  readonly standing?: readonly [HostName, HostStanding];
  readonly hold?: readonly VmName[];
  readonly release?: VmName;
}

export interface StoredHistory {
  /** Each timeline with the index of its first line, oldest first. */
  readonly timelines?: readonly (readonly [number, number])[];
  readonly restore?: Restore & {
    readonly hosts: readonly (readonly [HostName, HostStanding])[];
    readonly held: readonly VmName[];
  };
}

export interface HistoryView {
  readonly timeline: number;
  isHeld(vm: VmName): boolean;
}

interface HistoryChange {
  readonly timeline?: number;
  readonly restore?: RestoreChange;
}

interface Members {
  readonly index: number;
  readonly vms: ReadonlyMap<VmName, { readonly entry: { readonly phase: string } }>;
  activeHosts(): readonly { readonly facts: { readonly name: string } }[];
}

/** Follows the clock, so that copies of one ledger that run at different times differ. */
export const timelineAfter = (last: number, nowMs: number): number =>
  Math.max(last + 1, Math.floor(nowMs));

export class History implements HistoryView {
  restore: Restore | null = null;
  readonly hosts = new Map<HostName, HostStanding>();
  readonly held = new Set<VmName>();
  #timelines: (readonly [number, number])[] = [];

  get timeline(): number {
    return this.#timelines.at(-1)?.[0] ?? 0;
  }

  isHeld(vm: VmName): boolean {
    return this.held.has(vm);
  }

  positionOf(index: number): LogPosition {
    return { timeline: this.#timelines.findLast(([, first]) => first <= index)?.[0] ?? 0, index };
  }

  /** Whether a log that ends at `lastIndex` lacks this position. */
  hasLost({ timeline, index }: LogPosition, lastIndex: number): boolean {
    const [oldest = 0] = this.#timelines[0] ?? [];
    if (this.#timelines.length === timelineCountMax && timeline < oldest) return false;
    const at = this.#timelines.findIndex(([id]) => id === timeline);
    if (at === -1 && timeline !== 0) return true;
    return index >= (this.#timelines[at + 1]?.[1] ?? lastIndex + 1);
  }

  /** Applies the line that follows `state`. */
  apply({ timeline, restore }: HistoryChange, state: Members): void {
    if (timeline !== undefined) {
      this.#timelines = [...this.#timelines, [timeline, state.index + 1] as const]
        .slice(-timelineCountMax);
    }
    if (restore?.begin !== undefined) {
      this.restore = restore.begin;
      this.hosts.clear();
      for (const { facts } of state.activeHosts()) {
        this.hosts.set(facts.name as HostName, 'awaited');
      }
      for (const [vm, { entry }] of state.vms) if (entry.phase !== 'absent') this.held.add(vm);
    }
    if (restore?.standing !== undefined) this.hosts.set(...restore.standing);
    for (const vm of restore?.hold ?? []) this.held.add(vm);
    if (restore?.release !== undefined) this.held.delete(restore.release);
  }

  store(): StoredHistory {
    return {
      ...(this.#timelines.length === 0 ? {} : { timelines: this.#timelines }),
      ...(this.restore && {
        restore: { ...this.restore, hosts: [...this.hosts], held: [...this.held] } }),
    };
  }

  load({ timelines = [], restore }: StoredHistory): void {
    this.#timelines = [...timelines];
    if (restore === undefined) return;
    const { hosts, held, ...begun } = restore;
    this.restore = begun;
    for (const [host, standing] of hosts) this.hosts.set(host, standing);
    for (const vm of held) this.held.add(vm);
  }
}

/** Changes that are decided but not durable yet. */
export class PendingHistory implements HistoryView {
  timeline: number;
  readonly #base: HistoryView;
  readonly #held = new Map<VmName, boolean>();
  #hasBegun = false;

  constructor(base: HistoryView) {
    this.#base = base;
    this.timeline = base.timeline;
  }

  isHeld(vm: VmName): boolean {
    return this.#hasBegun || (this.#held.get(vm) ?? this.#base.isHeld(vm));
  }

  add({ timeline, restore }: HistoryChange): void {
    this.timeline = timeline ?? this.timeline;
    this.#hasBegun ||= restore?.begin !== undefined;
    for (const vm of restore?.hold ?? []) this.#held.set(vm, true);
    if (restore?.release !== undefined) this.#held.set(restore.release, false);
  }
}
