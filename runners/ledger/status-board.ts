/**
 * The latest status reports, in the leader's memory. Ages are measured by the ledger's steady
 * clock, and the content of a stale report is never returned.
 */
import { z } from 'zod';
import { isEdge } from '../../contracts/edge/host.ts';
import { CodedError } from '../../contracts/failures.ts';
import { viewCountMax, type GossipView } from '../../contracts/gossip-view.ts';
import { gossipedHost, type GossipedHost } from '../../contracts/host-capacity.ts';
import type { HealthReport } from '../../contracts/health/status.ts';
import type { HostName, Identity, VmName } from '../../contracts/identity.ts';
import { replicatingHost } from '../../contracts/libvirt/residence.ts';
import { isSilent } from '../../contracts/limits.ts';
import type { HostView, VmEntry } from '../../contracts/ownership.ts';
import { isLeftToPool } from '../../contracts/pools/pool.ts';
import type { ReplicationStatus } from '../../contracts/recovery/protection.ts';
import {
  reportTiming, statusReport, statusReportFeature,
  type CpuRow, type ReplicationReport, type ReportReply, type Reports,
} from '../../contracts/status/reports.ts';
import { hostKey } from '../../contracts/vm-index/query.ts';
import type { LedgerState, Moment } from '../ownership/state.ts';
import { HealthBoard } from './health-board.ts';

const freshMs = reportTiming.everyMs + reportTiming.lateMsMax;
const edgeFreshMs = reportTiming.edgeEveryMs + reportTiming.lateMsMax;
/** Hosts sample every 20 s, and one sample may be lost. */
const cpuFreshMs = 50_000;

interface Dated<Value> {
  readonly value: Value;
  readonly atMs: number;
}

interface LedgerReads {
  readonly state: LedgerState;
  readVm(vm: VmName): VmEntry | null;
  listVms(): readonly VmEntry[];
  listHosts(): readonly HostView[];
}

/** The parts of an entry whose change makes an earlier report untrue. */
const basisOf = ({ owner, epoch, desired, protection }: VmEntry): string =>
  [owner, epoch, desired, protection?.repository, protection?.branch, protection?.rpoMs].join();

export class StatusBoard {
  readonly #ledger: LedgerReads;
  readonly #now: () => Moment;
  readonly #openedAtMs: number;
  readonly #replication = new Map<VmName, Dated<ReplicationStatus> & { readonly basis: string }>();
  readonly #views = new Map<HostName, Dated<readonly GossipedHost[]>>();
  readonly #health = new HealthBoard();
  readonly #cpu = new Map<string, Dated<CpuRow>>();
  /** By connection, because control workers share a certificate. */
  readonly #workers = new Map<object, Dated<string>>();

  constructor(ledger: LedgerReads, now: () => Moment) {
    this.#ledger = ledger;
    this.#now = now;
    this.#openedAtMs = now().steadyMs;
  }

  /** Failures: input/invalid, ownership/role, host/unknown. */
  take(value: unknown, { role, name }: Identity, connection: object): ReportReply {
    const { data: report, error } = statusReport.safeParse(value);
    if (error) throw new CodedError('input/invalid', `status report: ${z.prettifyError(error)}`);
    if (role !== (report.kind === 'worker' ? 'control' : 'host')) {
      throw new CodedError('ownership/role', `a ${report.kind} report is not for ${role}`);
    }
    const nowMs = this.#now().steadyMs;
    if (report.kind === 'worker') {
      this.#workers.set(connection, { value: report.buildId, atMs: nowMs });
      return 'wanted';
    }
    const host = name as HostName;
    const entry = this.#ledger.state.host(host);
    if (!entry || entry.removedAtMs !== undefined) throw new CodedError('host/unknown', host);
    if (report.kind === 'gossip') {
      if (isEdge(entry.facts)) return 'unwanted';
      return this.#takeView(host, report.heard as GossipedHost[] | null, nowMs);
    }
    if (report.kind === 'cpu') {
      const own = report.rows.filter(({ vm }) => this.#ledger.readVm(vm as VmName)?.owner === host);
      for (const value of own) this.#cpu.set(value.vm, { value, atMs: nowMs });
      return 'wanted';
    }
    if (report.kind === 'health') {
      for (const row of report.rows) {
        const checked = this.#ledger.readVm(row.vm as VmName);
        if (checked?.owner === host) this.#health.take(row, checked, this.#now());
      }
      return 'wanted';
    }
    for (const row of report.rows) {
      this.#takeRow({ ...row, host } as ReplicationStatus, nowMs - report.ageMs);
    }
    return 'wanted';
  }

  /** Takes an entry that has changed. */
  note(entry: VmEntry): void {
    this.#health.note(entry);
    if (entry.phase === 'absent' || entry.desired === 'stopped') this.#cpu.delete(entry.vm);
    if (this.#replication.get(entry.vm)?.basis === basisOf(entry)) return;
    this.#replication.delete(entry.vm);
  }

  /** Takes the end of a connection. */
  forget(connection: object): void {
    this.#workers.delete(connection);
  }

  read<Kind extends keyof Reports>(kind: Kind, vms?: readonly string[]): Reports[Kind][] {
    const now = this.#now();
    const readers: { [One in keyof Reports]: () => Reports[One][] } = {
      replication: () => this.#readReplication(vms, now),
      gossip: () => this.#readViews(now.steadyMs),
      health: () => this.#readHealth(vms, now),
      trouble: () => this.#readTrouble(now),
      cpu: () => (vms ?? [...this.#cpu.keys()]).flatMap((vm) => this.#cpu.get(vm) ?? [])
        .filter(({ atMs }) => now.steadyMs - atMs <= cpuFreshMs).map(({ value }) => value),
      worker: () => [...this.#workers.values()]
        .filter(({ atMs }) => now.steadyMs - atMs <= freshMs).map(({ value }) => value),
    };
    return readers[kind]();
  }

  /** A row of another host's VM, or of an earlier policy, is normal just after a change. */
  #takeRow(row: ReplicationStatus, atMs: number): void {
    const entry = this.#ledger.readVm(row.vm);
    if (entry === null || replicatingHost(entry) !== row.host) return;
    const { protection } = entry;
    if (protection?.repository !== row.repository || protection.rpoMs !== row.rpoMs) return;
    this.#replication.set(row.vm, { value: row, atMs, basis: basisOf(entry) });
  }

  /** Keeps a few views: all of them would grow with the square of the fleet. */
  #takeView(host: HostName, heard: readonly GossipedHost[] | null, nowMs: number): ReportReply {
    this.#dropStaleViews(nowMs);
    if (!this.#views.has(host) && this.#views.size >= viewCountMax) return 'unwanted';
    if (heard !== null) this.#views.set(host, { value: heard, atMs: nowMs });
    return 'wanted';
  }

  #dropStaleViews(nowMs: number): void {
    for (const [host, { atMs }] of this.#views) {
      if (nowMs - atMs > freshMs) this.#views.delete(host);
    }
  }

  #readViews(nowMs: number): GossipView[] {
    this.#dropStaleViews(nowMs);
    return [...this.#views].map(([by, { value, atMs }]) => ({
      by,
      heard: value.map(({ host, isUp, room }) => gossipedHost(
        { host, isUp, room: room && { ...room, ageMs: room.ageMs + Math.round(nowMs - atMs) } })),
    }));
  }

  #select(vms: readonly string[] | undefined) {
    return {
      hosts: new Map(this.#ledger.listHosts().map((host) => [host.facts.name, host])),
      entries: vms?.flatMap((vm) => this.#ledger.readVm(vm as VmName) ?? [])
        ?? this.#ledger.listVms(),
    };
  }

  #readHealth(vms: readonly string[] | undefined, now: Moment): HealthReport[] {
    const { hosts, entries } = this.#select(vms);
    return entries.filter(({ phase, spec }) => phase !== 'absent' && spec.health !== undefined)
      .map((entry) => this.#health.reportOf(entry, hosts.get(entry.owner ?? ''), now));
  }

  /** Asked each second, so it reads only the suspects and the VMs of lost hosts. */
  #readTrouble(now: Moment): string[] {
    const lost = new Set(this.#ledger.listHosts()
      .filter((host) => isSilent(host) && !isEdge(host.facts)).map(({ facts }) => facts.name));
    const stranded = this.#ledger.state.lookup.select([...lost].map(hostKey)).map(({ vm }) => vm);
    // A pool replaces its members, and an incident would repair them meanwhile.
    const vms = [...new Set([...this.#health.suspects(), ...stranded])]
      .filter((vm) => !isLeftToPool(this.#ledger.readVm(vm as VmName)));
    return (vms.length === 0 ? [] : this.#readHealth(vms, now)).flatMap(({ vm, state, host }) =>
      (state === 'unhealthy' || (state !== 'stopped' && lost.has(host ?? '')) ? vm : []));
  }

  #readReplication(vms: readonly string[] | undefined, now: Moment): ReplicationReport[] {
    const { hosts, entries } = this.#select(vms);
    return entries.flatMap((entry) => {
      const host = hosts.get(replicatingHost(entry) ?? '');
      return host && entry.protection ? this.#reportOf(entry, host, now) : [];
    });
  }

  #reportOf({ vm, changedAtMs }: VmEntry, host: HostView, now: Moment): ReplicationReport {
    const last = this.#replication.get(vm);
    const isReporting = host.facts.features.includes(statusReportFeature);
    if (!isReporting && !isSilent(host)) return { vm, kind: 'unreported' };
    if (last !== undefined) {
      const ageMs = Math.round(now.steadyMs - last.atMs);
      // An edge host reports each change, so its report holds for as long as it is in touch.
      const isInTouch = isEdge(host.facts) && host.silentForMs <= freshMs;
      if (ageMs > (isInTouch ? edgeFreshMs : freshMs)) return { vm, kind: 'overdue', ageMs };
      return { vm, kind: 'current', status: { ...last.value, reportAgeMs: ageMs } };
    }
    if (isSilent(host)) return { vm, kind: 'overdue', ageMs: null };
    const unchangedMs = Math.min(now.steadyMs - this.#openedAtMs, now.wallMs - changedAtMs);
    if (unchangedMs <= freshMs) return { vm, kind: 'awaited' };
    return isEdge(host.facts) ? { vm, kind: 'unreported' } : { vm, kind: 'overdue', ageMs: null };
  }
}
