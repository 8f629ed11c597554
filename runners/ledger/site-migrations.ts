/**
 * Completes cross-site migrations. Only the group of sites can decide who owns a VM that has left
 * or reached a host of this site. The ledger retries until the group replies, and a successor
 * continues from the log. Preparations for a VM that can no longer arrive are aborted.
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
  /** Called when the group has confirmed that this site owns the VM. */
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

  /** Resumes the migrations that the previous ledger left open. */
  begin(ledger: Asked): void {
    this.#ledger = ledger;
    for (const { entry } of ledger.state.vms.values()) this.note(entry);
    this.#sweeping = setInterval(() => {
      this.sweep().catch((error: unknown) => {
        this.#options.logger.warn({ error: String(error) }, 'cannot check incoming migrations');
      });
    }, sweepEveryMs);
  }

  close(): void {
    clearInterval(this.#sweeping);
    this.#ledger = null;
  }

  /** Takes a VM's current entry, and queries the group if only the group can decide. */
  readonly note = (entry: VmEntry): void => {
    if (!isOpen(entry) || this.#asking.has(entry.vm)) return;
    this.#asking.add(entry.vm);
    void this.#untilDecided(entry.vm).finally(() => this.#asking.delete(entry.vm));
  };

  /** The verdicts with this site's signature for the other one under each Quiesced. */
  readonly attested = (verdicts: readonly Verdict[]): Promise<readonly Verdict[]> =>
    Promise.all(verdicts.map(async (verdict) => {
      const { accepted, entry } = verdict;
      const switchover = accepted && entry !== null ? switchoverOf(entry) : null;
      return switchover === null ? verdict
        : { ...verdict, evidence: await this.#options.site.quiesced(switchover) };
    }));

  /** Returns the owner as the sites have signed it; null when they do not reply in time. */
  readonly outcomeOf = (vm: SiteVm): Promise<SiteOutcome | null> => Promise.race([
    this.#options.site.ask({ kind: 'read', vm }).then(({ outcome }) => outcome, () => null),
    sleep(outcomeMsMax, null, { ref: false }),
  ]);

  /**
   * Aborts incoming migrations that the source site abandoned silently: the group has since decided
   * about the VM, so that site's signature no longer counts. Failure: ownership/unreachable.
   */
  async sweep(): Promise<void> {
    const entries = [...this.#ledger?.state.vms.values() ?? []].map(({ entry }) => entry);
    for (const { vm, site } of entries.filter(isComing)) {
      const known = (await this.#options.site.ask({ kind: 'read', vm: site.vm })).verdict.entry;
      // It may have arrived meanwhile, or been prepared again.
      const entry = this.#ledger?.state.vms.get(vm)?.entry;
      if (known === null || entry === undefined || !isComing(entry)) continue;
      if (known.epoch <= entry.siteEpoch) continue;
      const { epoch, migration } = entry;
      const reason = `${known.owner} has it under a newer epoch`;
      this.#options.logger.warn({ vm, migration, reason }, 'incoming migration abandoned');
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
        this.#options.logger.warn({ vm, error: String(error) }, 'the VM\'s owner is not known yet');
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
