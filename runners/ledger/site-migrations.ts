/**
 * Brings live moves between sites to their end: of a VM that has left a host of this site, or has
 * come to one, only the group of sites can say whose it is. It is asked until it has answered, also
 * by the next ledger, for whatever is open stands in the log. What is prepared here for a VM that
 * can't come any more is given up.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import type { Identity, MigrationId, SiteVm, VmName } from '../../contracts/identity.ts';
import type { LedgerEvent, SiteTenure, Verdict, VmEntry } from '../../contracts/ownership.ts';
import type { SiteOutcome } from '../../contracts/sites/ownership.ts';
import type { SiteClient } from '../../client/site-client.ts';
import { isElsewhere, isLeaving } from '../ownership/decision.ts';
import { switchoverOf, transferDigest } from '../ownership/departures.ts';
import type { LedgerCore } from './core.ts';

const itself: Identity = { role: 'ledger', name: 'ledger' };
/** A target that nobody fills is in nobody's way for so long. */
const sweepEveryMs = 30_000;
/** Less than a client waits for the ledger's own answer. */
const outcomeMsMax = 3_000;

export interface SiteMigrationsOptions {
  readonly site: Pick<SiteClient, 'ask' | 'quiesced'>;
  /** The group has just said that this site has it. */
  readonly learn: (tenure: SiteTenure) => void;
  readonly logger: Pick<Logger, 'warn'>;
  /** Between two questions while the group does not answer. */
  readonly retryEveryMs?: number;
}

type Asked = Pick<LedgerCore, 'propose'> & {
  readonly state: { readonly vms: ReadonlyMap<VmName, { readonly entry: VmEntry }> };
};

const isOpen = (entry: VmEntry): boolean => (isLeaving(entry) && entry.isRecalled === true)
  || (isElsewhere(entry) && entry.phase === 'preparing' && entry.arrival !== undefined);
type Coming = VmEntry & {
  readonly site: SiteTenure; readonly siteEpoch: number; readonly migration: MigrationId;
};
/** A host of this site is prepared for it, and does not have all of it yet. */
const isComing = (entry: VmEntry): entry is Coming =>
  isElsewhere(entry) && entry.phase === 'preparing' && entry.arrival === undefined
  && entry.site !== undefined && entry.siteEpoch !== undefined && entry.migration !== null;

export class SiteMigrations {
  readonly #options: SiteMigrationsOptions;
  readonly #asking = new Set<VmName>();
  #ledger: Asked | null = null;
  #sweeping: NodeJS.Timeout | undefined;

  constructor(options: SiteMigrationsOptions) {
    this.#options = options;
  }

  /** Goes on with what the ledger before this one has left open. */
  begin(ledger: Asked): void {
    this.#ledger = ledger;
    for (const { entry } of ledger.state.vms.values()) this.note(entry);
    this.#sweeping = setInterval(() => {
      this.sweep().catch((error: unknown) => {
        this.#options.logger.warn({ error: String(error) }, 'not known whether VMs still come');
      });
    }, sweepEveryMs);
  }

  close(): void {
    clearInterval(this.#sweeping);
    this.#ledger = null;
  }

  /** An entry as it is now; asks the group where only that can decide. */
  readonly note = (entry: VmEntry): void => {
    if (!isOpen(entry) || this.#asking.has(entry.vm)) return;
    this.#asking.add(entry.vm);
    void this.#untilDecided(entry.vm).finally(() => this.#asking.delete(entry.vm));
  };

  /** The verdicts with this site's signature for the other one under each Quiesced. */
  readonly attested = (verdicts: readonly Verdict[]): Promise<readonly Verdict[]> =>
    Promise.all(verdicts.map(async (verdict) => {
      const { accepted, entry } = verdict;
      const handOver = accepted && entry !== null ? switchoverOf(entry) : null;
      return handOver === null ? verdict
        : { ...verdict, evidence: await this.#options.site.quiesced(handOver) };
    }));

  /** Whose the VM is, as the sites have signed it; null when they don't answer in time. */
  readonly outcomeOf = (vm: SiteVm): Promise<SiteOutcome | null> => Promise.race([
    this.#options.site.ask({ kind: 'read', vm }).then(({ outcome }) => outcome, () => null),
    sleep(outcomeMsMax, null, { ref: false }),
  ]);

  /**
   * Gives up moves to this site that have come to nothing without a word from the other one: the
   * group has decided about the VM since, so that what that site signs for them counts no more.
   * Failure: ownership/unreachable.
   */
  async sweep(): Promise<void> {
    const entries = [...this.#ledger?.state.vms.values() ?? []].map(({ entry }) => entry);
    for (const { vm, site } of entries.filter(isComing)) {
      const known = (await this.#options.site.ask({ kind: 'read', vm: site.vm })).verdict.entry;
      // It may have come meanwhile, or be prepared anew.
      const entry = this.#ledger?.state.vms.get(vm)?.entry;
      if (known === null || entry === undefined || !isComing(entry)) continue;
      if (known.epoch <= entry.siteEpoch) continue;
      const { epoch, migration } = entry;
      const reason = `${known.owner} has it under a newer epoch`;
      this.#options.logger.warn({ vm, migration, reason }, 'it does not come any more');
      await this.#ledger?.propose([{ kind: 'abort', vm, epoch, migration, reason }], itself);
    }
  }

  async #untilDecided(vm: VmName): Promise<void> {
    for (;;) {
      const entry = this.#ledger?.state.vms.get(vm)?.entry;
      if (entry === undefined || !isOpen(entry)) return;
      try {
        const event = await this.#decided(entry);
        await this.#ledger?.propose([event], itself);
      } catch (error) {
        this.#options.logger.warn({ vm, error: String(error) }, 'whose VM it is is not known yet');
        await sleep(this.#options.retryEveryMs ?? 300);
      }
    }
  }

  async #decided(entry: VmEntry): Promise<LedgerEvent> {
    const { vm, epoch, site, arrival, siteEpoch, ready, migration } = entry;
    if (site === undefined || migration === null) throw new TypeError(`${vm} is of this site only`);
    if (arrival === undefined || siteEpoch === undefined || ready === null) {
      const ours = await this.#epochAfter(site.vm, { kind: 'abort', ...site });
      // The other one has it, or had it: no host of this one may go on with it.
      return ours === null ? { kind: 'cede', vm, epoch } : this.#given(entry, site.vm, ours);
    }
    const ours = await this.#epochAfter(site.vm, { kind: 'commit', vm: site.vm, epoch: siteEpoch,
      digest: transferDigest(ready), quiesced: arrival.quiesced });
    // Nobody ran it under the epoch of its Quiesced again; under a later one others may have.
    return ours === siteEpoch + 1 ? this.#given(entry, site.vm, ours)
      : { kind: 'abort', vm, epoch, migration, reason: 'the group of sites did not give it' };
  }

  #given({ vm, epoch }: VmEntry, of: SiteVm, siteEpoch: number): LedgerEvent {
    const site = { vm: of, epoch: siteEpoch };
    this.#options.learn(site);
    return { kind: 'given', vm, epoch, site };
  }

  /** Under which this site has the VM now that the event had its turn; null: another has it. */
  async #epochAfter(
    vm: SiteVm, event: Parameters<SiteClient['ask']>[0],
  ): Promise<number | null> {
    const { site } = this.#options;
    const { accepted, entry } = (await site.ask(event)).verdict;
    if (accepted && entry !== null) return entry.epoch;
    const { epochs } = (await site.ask({ kind: 'look', vms: [vm] })).verdict;
    return epochs?.[0] ? epochs[0] : null;
  }
}
