/**
 * Reports to the group of sites whether this site could start each VM that it expects: some host
 * has the spec's networks, machine type and capacity. Each VM is assessed alone. The result is a
 * hint for choosing recovery sites, not a reservation.
 */
import { setImmediate as nextRound } from 'node:timers/promises';
import type { Logger } from 'pino';
import type { SiteTenure, VmEntry } from '../../contracts/ownership.ts';
import type { PlacementHost } from '../../contracts/placement.ts';
import type { Standby } from '../../contracts/sites/ownership.ts';
import { peerKeys } from '../../contracts/vm-index/query.ts';
import type { SiteClient } from '../../client/site-client.ts';
import { placementHosts, placementVm } from '../../placement/fleet.ts';
import { assess } from '../../placement/place.ts';
import { isElsewhere } from '../ownership/decision.ts';
import { lookedAtMax } from '../group/sites/site-ownership.ts';
import type { LedgerCore } from './core.ts';
import { hostsWithLoad } from './vm-reads.ts';

const pollEveryMs = 30_000;

export interface StandbyOptions {
  readonly site: Pick<SiteClient, 'ask'>;
  readonly logger: Pick<Logger, 'info' | 'warn'>;
}

type Known = Pick<LedgerCore, 'state' | 'listHosts'>;

type Expected = VmEntry & { readonly site: SiteTenure };
const isExpected = (entry: VmEntry): entry is Expected =>
  isElsewhere(entry) && entry.site !== undefined;

/** Returns what the best host lacks; a host that lacks capacity has everything else. */
export function standbyOf(entry: VmEntry, hosts: readonly PlacementHost[]): Standby {
  const { refusalBy } = assess(placementVm(entry), hosts);
  const codes = hosts.map((host) => refusalBy(host)?.code ?? null);
  if (codes.includes(null)) return 'ready';
  if (codes.some((code) => code === 'preflight/memory' || code === 'preflight/disk')) {
    return 'no-room';
  }
  return codes.includes('preflight/segment') ? 'no-segment' : 'no-host';
}

export class Standbys {
  readonly #options: StandbyOptions;
  #timer: NodeJS.Timeout | undefined;

  constructor(options: StandbyOptions) {
    this.#options = options;
  }

  begin(ledger: Known): void {
    let isLooking = false;
    this.#timer = setInterval(() => {
      if (isLooking) return;
      isLooking = true;
      this.tell(ledger).catch((error: unknown) => {
        this.#options.logger.warn({ error: String(error) }, 'cannot report standby capacity');
      }).finally(() => { isLooking = false; });
    }, pollEveryMs);
  }

  close(): void {
    clearInterval(this.#timer);
  }

  /** Reports changed assessments to the group. Failure: ownership/unreachable. */
  async tell(ledger: Known): Promise<void> {
    const { site, logger } = this.#options;
    const expected = ledger.state.lookup.select(['site']).filter(isExpected);
    for (let from = 0; from < expected.length; from += lookedAtMax) {
      const some = expected.slice(from, from + lookedAtMax);
      const { verdict } = await site.ask({ kind: 'look', vms: some.map((entry) => entry.site.vm) });
      for (const [index, entry] of some.entries()) {
        // Lease renewals are served between two assessments.
        await nextRound();
        const peers = ledger.state.lookup.select(peerKeys(entry.spec));
        const is = standbyOf(entry, placementHosts(hostsWithLoad(ledger), peers));
        // One that no site has any more, or this one: its ledger learns that elsewhere.
        if (verdict.epochs?.[index] !== 0 || verdict.standbys?.[index] === is) continue;
        const { vm } = entry.site;
        const { accepted } = (await site.ask({ kind: 'standby', vm, is })).verdict;
        if (accepted) logger.info({ vm, is }, 'standby capacity reported');
      }
    }
  }
}
