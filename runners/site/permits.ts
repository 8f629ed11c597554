/**
 * Authorizes the events that a site's own processes submit to the group of sites. A change leaves a
 * VM with the proposing site, with four exceptions: a switchover signature, an offer, a deletion
 * (after which the name can be reused) and a naming of recovery sites. Unchecked, these could start
 * a running VM twice, so the site's ledger must have decided first. A VM that a ledger has released
 * under an epoch never starts there under it again, so the permit stays valid however late the
 * group decides.
 */
import { CodedError } from '../../contracts/failures.ts';
import { parseSiteVm } from '../../contracts/identity.ts';
import type { Identity, Role, SiteName, SiteVm } from '../../contracts/identity.ts';
import type { Ledger, VmEntry } from '../../contracts/ownership.ts';
import type { SiteEvent, SiteSwitchover } from '../../contracts/sites/ownership.ts';
import { switchoverOf, isLetGo, mayName } from '../ownership/departures.ts';
import { canonicalJson } from '../ownership/signing.ts';

export type OwnLedger = Pick<Ledger, 'readVm'>;

/** The site that receives the request. */
export interface AskedSite {
  readonly name: SiteName;
  /** Null when the site has no ledger; it then releases no VM. */
  readonly ledger: OwnLedger | null;
}

export const clientRoles = ['control', 'ledger', 'operator'] as const satisfies readonly Role[];

/** Leases, and the ends of live moves, are the ledger's own business. */
const proposers: Readonly<Record<SiteEvent['kind'], readonly Role[]>> = {
  read: clientRoles, look: ['ledger'], renew: ['ledger'], commit: ['ledger'],
  abort: ['ledger', 'control'], create: ['control'], failover: ['control'], take: ['control'],
  offer: ['control'], delete: ['control'], protect: ['control'], standby: ['ledger'],
};

function assertRole({ role, name }: Identity, roles: readonly Role[], what: string): void {
  if (roles.includes(role)) return;
  throw new CodedError(
    'ownership/role', `${what} is for ${roles.join(' and ')}, not for ${role}/${name}`);
}

/** As the site's ledger has it now; null for a VM that is not of that name there. */
async function entryOf(of: SiteVm, ledger: OwnLedger | null): Promise<VmEntry | null> {
  if (ledger === null) {
    throw new CodedError('input/invalid', 'this site asks no ledger, so it lets no VM go: write '
      + '`ledger` into the configuration of every machine that may speak for it');
  }
  const name = parseSiteVm(of)?.vm;
  const entry = name === undefined ? null : await ledger.readVm(name);
  return entry?.site?.vm === of ? entry : null;
}

/**
 * Failures: ownership/role, ownership/refused (hosts of this site may run the VM),
 * ownership/unreachable (its ledger does not answer).
 */
export async function assertMayPropose(
  event: SiteEvent, identity: Identity, { name, ledger }: AskedSite,
): Promise<void> {
  assertRole(identity, proposers[event.kind], event.kind);
  if (event.kind === 'protect' && event.recovery.length > 0) {
    const entry = await entryOf(event.vm, ledger);
    if (entry !== null && mayName(entry, event)) return;
    throw new CodedError('ownership/refused',
      `the ledger of this site has not bound the hosts of ${event.vm} to the site's lease`);
  }
  if (event.kind !== 'offer' && event.kind !== 'delete') return;
  const entry = await entryOf(event.vm, ledger);
  // Nobody else begins what was made here.
  const isOwn = event.kind === 'delete' && parseSiteVm(event.vm)?.maker === name;
  if (entry === null ? isOwn : isLetGo(entry, event)) return;
  throw new CodedError(
    'ownership/refused', `the ledger of this site has not let go of ${event.vm}`);
}

/** Failures as above; the VM must be paused for that target site with that digest. */
export async function assertPaused(
  switchover: SiteSwitchover, identity: Identity, { ledger }: AskedSite,
): Promise<void> {
  assertRole(identity, ['ledger'], 'signing a switchover');
  const entry = await entryOf(switchover.vm, ledger);
  const recorded = entry === null ? null : switchoverOf(entry);
  if (recorded !== null && canonicalJson(recorded) === canonicalJson(switchover)) return;
  throw new CodedError('ownership/refused',
    `this site's ledger has not recorded that ${switchover.vm} is paused for ${switchover.target}`);
}
