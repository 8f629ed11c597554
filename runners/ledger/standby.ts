/**
 * Reports to the group of sites whether this site could start each VM that it expects: some host
 * has the spec's networks, machine type and capacity. Each VM is assessed alone. The result is a
 * hint for choosing recovery sites, not a reservation.
 */
import type { Logger } from 'pino';
import type { HostView, SiteTenure, VmEntry } from '../../contracts/ownership.ts';
import type { PlacementHost } from '../../contracts/placement.ts';
import type { Standby } from '../../contracts/sites/ownership.ts';
import type { SiteClient } from '../../client/site-client.ts';
import { placementHosts, placementVm } from '../../placement/fleet.ts';
import { assess } from '../../placement/place.ts';
import { isElsewhere } from '../ownership/decision.ts';
import { lookedAtMax } from '../group/sites/site-ownership.ts';

const pollEveryMs = 30_000;

export interface StandbyOptions {
  readonly site: Pick<SiteClient, 'ask'>;
  readonly logger: Pick<Logger, 'info' | 'warn'>;
}

interface Known {
  listVms(): readonly VmEntry[];
  listHosts(): readonly HostView[];
}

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
    const entries = ledger.listVms();
    const expected = entries.filter(isExpected);
    const hosts = placementHosts(ledger.listHosts(), entries);
    for (let from = 0; from < expected.length; from += lookedAtMax) {
      const some = expected.slice(from, from + lookedAtMax);
      const { verdict } = await site.ask({ kind: 'look', vms: some.map((entry) => entry.site.vm) });
      for (const [index, entry] of some.entries()) {
        const is = standbyOf(entry, hosts);
        // One that no site has any more, or this one: its ledger learns that elsewhere.
        if (verdict.epochs?.[index] !== 0 || verdict.standbys?.[index] === is) continue;
        const { vm } = entry.site;
        const { accepted } = (await site.ask({ kind: 'standby', vm, is })).verdict;
        if (accepted) logger.info({ vm, is }, 'standby capacity reported');
      }
    }
  }
}
