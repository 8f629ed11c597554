/**
 * The ledger's view of the lease that the group of sites grants this site: how long it lasts, and
 * for which VMs. A ledger that starts or becomes leader has no lease until it renews it. Only the
 * ledger's entries for lost VMs are durable. Anything unknown counts as no lease, so a timing error
 * can only pause VMs.
 */
import { randomBytes } from 'node:crypto';
import { uptime } from 'node:os';
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import type { Identity, SiteVm } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import type { SiteTenure, VmEntry } from '../../contracts/ownership.ts';
import type { SiteEvent, SiteStanding, SiteVerdict } from '../../contracts/sites/ownership.ts';
import type { SiteClient } from '../../client/site-client.ts';
import { isGone, isLeaving } from '../ownership/decision.ts';
import { lookedAtMax } from '../group/sites/site-ownership.ts';
import type { LedgerCore } from './core.ts';

export interface SiteLeaseOptions {
  readonly site: Pick<SiteClient, 'ask'>;
  /** Default: since boot. It goes on while the machine is suspended, unlike the steady clock. */
  readonly boottimeMs?: () => number;
  readonly logger: Pick<Logger, 'warn' | 'error'>;
}

/** The part of the ledger that the lease needs. */
export type LeasedLedger = Pick<LedgerCore, 'propose'> & {
  readonly state: { readonly vms: ReadonlyMap<unknown, { readonly entry: VmEntry }> };
};

type Tenant = VmEntry & { readonly site: SiteTenure };
const isTenant = (entry: VmEntry): entry is Tenant => entry.site !== undefined && !isGone(entry);
const itself: Identity = { role: 'ledger', name: 'ledger' };

export class SiteLease {
  readonly #options: SiteLeaseOptions;
  readonly #boottimeMs: () => number;
  /** Of each VM what the group had decided when it was looked at; null: it does not know it. */
  #epochs: ReadonlyMap<SiteVm, number | null> = new Map();
  /** VMs that this site had lost when all were looked at; null before the first time. */
  #lostCount: number | null = null;
  #endsAtMs = -Infinity;
  /** Tenures that somebody has asked for and that were not looked at then. */
  readonly #awaited = new Map<SiteVm, number>();
  #renewNow = (): void => {};

  constructor(options: SiteLeaseOptions) {
    this.#options = options;
    this.#boottimeMs = options.boottimeMs ?? (() => uptime() * 1_000);
  }

  /** Remaining time of the lease, ms. */
  get restMs(): number {
    return Math.max(0, this.#endsAtMs - this.#boottimeMs());
  }

  /** How long hosts of this site may run a VM that it has under this tenure, ms. */
  leftMs({ vm, epoch }: SiteTenure): number {
    if (this.#epochs.get(vm) === epoch) return this.restMs;
    // A VM that has just come here does not wait for the next turn.
    if (this.#awaited.get(vm) !== epoch) setImmediate(this.#renewNow);
    this.#awaited.set(vm, epoch);
    return 0;
  }

  /** Records a verdict of the group as if it had been polled. */
  learn({ vm, epoch }: SiteTenure): void {
    this.#epochs = new Map([...this.#epochs, [vm, epoch]]);
  }

  /** Renews it every timing.siteLeaseRenewEveryMs, until it is closed. */
  keep(ledger: LeasedLedger): { readonly close: () => void } {
    let isRenewing = false;
    const renew = (): void => {
      if (isRenewing) return;
      isRenewing = true;
      this.renew(ledger).catch((error: unknown) => {
        this.#options.logger.warn({ error: String(error) }, "the site's lease is not renewed");
      }).finally(() => { isRenewing = false; });
    };
    renew();
    this.#renewNow = renew;
    const timer = setInterval(renew, timing.siteLeaseRenewEveryMs);
    return { close: () => {
      clearInterval(timer);
      this.#renewNow = () => {};
    } };
  }

  /**
   * Learns the group's decisions since the last renewal, renews the lease, and makes the ledger
   * release VMs that this site has lost. Failure: ownership/unreachable.
   */
  async renew(ledger: LeasedLedger): Promise<void> {
    const tenants = [...ledger.state.vms.values()].map(({ entry }) => entry).filter(isTenant);
    const vms = tenants.map(({ site }) => site.vm);
    // A VM that has come, or come back, since then.
    const news = tenants.filter(({ site }) => this.#epochs.get(site.vm) !== site.epoch)
      .map(({ site }) => site.vm);
    if (this.#lostCount === null) await this.#learnAll(vms);
    else if (news.length > 0) {
      this.#epochs = new Map([...this.#epochs, ...(await this.#look(news)).epochs]);
    }
    if (!await this.#ask()) {
      await this.#learnAll(vms);
      await this.#ask();
    }
    for (const entry of tenants) await this.#settle(ledger, entry);
  }

  async #learnAll(vms: readonly SiteVm[]): Promise<void> {
    const { epochs, lostCount } = await this.#look(vms);
    this.#epochs = epochs;
    this.#lostCount = lostCount;
  }

  /** The lowest count: what is lost between two answers is looked at again. */
  async #look(vms: readonly SiteVm[]): Promise<{
    readonly epochs: ReadonlyMap<SiteVm, number | null>; readonly lostCount: number;
  }> {
    const parts = Array.from({ length: Math.max(1, Math.ceil(vms.length / lookedAtMax)) },
      (_, part) => vms.slice(part * lookedAtMax, (part + 1) * lookedAtMax));
    const verdicts = await Promise.all(parts.map((part) =>
      this.#decided({ kind: 'look', vms: part })));
    return {
      lostCount: Math.min(...verdicts.map(({ standing }) => standing.lostCount)),
      epochs: new Map(parts.flatMap((part, at) =>
        part.map((vm, index) => [vm, verdicts[at]?.epochs?.[index] ?? null] as const))),
    };
  }

  /** False when this site has lost VMs of which it has not learnt. */
  async #ask(): Promise<boolean> {
    const sentAtMs = this.#boottimeMs();
    const { accepted } = await this.#decided({
      kind: 'renew', lostCount: this.#lostCount ?? 0, nonce: randomBytes(8).toString('hex'),
    });
    if (accepted) this.#endsAtMs = sentAtMs + timing.siteLeaseTtlMs;
    return accepted;
  }

  async #decided(
    event: SiteEvent,
  ): Promise<SiteVerdict & { readonly standing: SiteStanding }> {
    const { verdict } = await this.#options.site.ask(event);
    const { standing } = verdict;
    if (standing !== undefined) return { ...verdict, standing };
    throw new CodedError('ownership/unreachable', `the group of sites: ${verdict.reason}`);
  }

  async #settle(ledger: LeasedLedger, entry: Tenant): Promise<void> {
    const { vm, epoch, site } = entry;
    const { logger } = this.#options;
    const known = this.#epochs.get(site.vm);
    if (known === site.epoch || known === undefined) return;
    if (known === null) {
      logger.error({ vm, site }, 'the group of sites does not know this VM: it stays paused');
      return;
    }
    if (known > site.epoch && isLeaving(entry)) {
      const back = { kind: 'given', vm, epoch, site: { vm: site.vm, epoch: known } } as const;
      return void await ledger.propose([back], itself);
    }
    logger.warn({ vm, site, known }, 'the VM is not of this site under that epoch: it is let go');
    await ledger.propose([{ kind: 'cede', vm, epoch }], itself);
  }
}
