/** Samples this host and the VMs that it owns, for the graphs. A failure only leaves a gap. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { VmName } from '../../../contracts/identity.ts';
import type { LedgerKeeping } from '../../../contracts/ledger-group.ts';
import {
  combine, hostSubject, summariesOf, vmSubject, type Sample, type Summaries,
} from '../../../contracts/monitoring/usage.ts';
import { poolOf } from '../../../contracts/pools/pool.ts';
import { reportLimits, type CpuRow } from '../../../contracts/status/reports.ts';
import { holdsNamesake } from '../../hypervisor/disk/vm-origin.ts';
import { readGuest, readTaps, type Guests } from '../../metrics/guest-metrics.ts';
import type { HostContext } from '../host-context.ts';
import { guestReading, hostReading, sampleOf, type Reading } from './readings.ts';

/** Three in the shortest step, so that the one which a migration costs leaves no gap. */
const usageEveryMs = 20_000;
/** A counter misses nothing between two samples, but the lag does. */
const lagEveryMs = 4_000;

type Parts = Guests & { readonly ledger: Pick<LedgerKeeping, 'reportStatus'> }
  & Pick<HostContext, 'host' | 'config' | 'log' | 'seen' | 'replication' | 'forecasts'>;

export class UsageSampler {
  readonly #parts: Parts;
  readonly #closing = new AbortController();
  #readings = new Map<string, Reading>();
  #unsaved = new Map<string, Summaries>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  start(): void {
    void this.#repeat(lagEveryMs, () => this.#sampleLag());
    void this.#repeat(usageEveryMs, () => this.#sampleUsage().finally(() => this.#save()));
  }

  close(): void {
    this.#closing.abort();
  }

  async #repeat(everyMs: number, round: () => Promise<void>): Promise<void> {
    let logged: string | undefined;
    while (await sleep(everyMs, true, this.#closing).catch(() => false)) {
      const error = await round().then(() => undefined, String);
      if (error && error !== logged) this.#parts.log.warn({ error }, 'the graphs get a gap');
      logged = error;
    }
  }

  /** Null for the copies of a migration or drill, which belong to no graph. */
  #ownEntry(vm: VmName) {
    const entry = this.#parts.seen.of(vm)?.entry;
    return entry?.owner === this.#parts.host ? entry : null;
  }

  #note(subject: string, sample: Sample): void {
    this.#unsaved.set(subject, combine(this.#unsaved.get(subject) ?? {}, summariesOf(sample)));
  }

  async #sampleLag(): Promise<void> {
    let rpoMissedCount = 0;
    for (const status of await this.#parts.replication.status()) {
      const entry = this.#ownEntry(status.vm);
      if (entry === null) continue;
      const [lagMs, rpoMs] = [status.lagMs ?? undefined, status.rpoMs ?? undefined];
      this.#note(vmSubject(entry), { lagMs, rpoMs });
      if (status.missed !== null) rpoMissedCount += 1;
      // The lag of a VM with only nightly backups would hide all others.
      if (rpoMs !== undefined) this.#note(hostSubject, { lagMs, rpoMissedCount });
    }
  }

  async #sampleUsage(): Promise<void> {
    const { hypervisor, config } = this.#parts;
    const before = this.#readings;
    this.#readings = new Map();
    const take = (subject: string, reading: Reading): Sample => {
      const sample = sampleOf(before.get(subject), reading);
      this.#readings.set(subject, reading);
      this.#note(subject, sample);
      return sample;
    };
    const ofPools: CpuRow[] = [];
    const taps = await readTaps();
    // One at a time: a burst could delay the switchover of another VM.
    for (const vm of await hypervisor.living()) {
      const entry = this.#ownEntry(vm);
      if (entry === null || this.#closing.signal.aborted) continue;
      try {
        if (await holdsNamesake(hypervisor.paths(vm), entry)) continue;
        const { cpuPercent: percent } =
          take(vmSubject(entry), guestReading(await readGuest(this.#parts, vm, taps)));
        if (percent !== undefined && poolOf(entry.spec)) ofPools.push({ vm, percent });
      } catch {
        // The VM has ended meanwhile.
      }
    }
    while (ofPools.length > 0) {
      const rows = ofPools.splice(0, reportLimits.cpuRowCountMax);
      // The graphs must not wait for the ledger, and a pool reports missing samples itself.
      this.#parts.ledger.reportStatus({ kind: 'cpu', rows }).catch(() => undefined);
    }
    take(hostSubject, await hostReading(config.stateDir));
  }

  async #save(): Promise<void> {
    const unsaved = this.#unsaved;
    this.#unsaved = new Map();
    await this.#parts.forecasts.series.add(unsaved, Date.now());
  }
}
