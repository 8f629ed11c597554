/** Two sites and one protected guest, which each recovery takes to the other site. */
import type { Client } from '@temporalio/client';
import { readReplication } from '../../../client/host-status/replication.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { connectLabTemporal, imageDirectory } from '../../compose.ts';
import { placeGuestImage } from '../../guest-image.ts';
import { repository, type RecoverySites, type Site } from '../../scenarios/dr/recovery-sites.ts';
import { closeLater, guestOf } from '../guests.ts';
import { pathsOn } from '../traces.ts';
import { within } from '../waiting.ts';

export const planName = 'faults';
/** For anything that the product does by itself. A host looks for a seal once a minute. */
export const settleMsMax = 150_000;

type Guest = ReturnType<typeof guestOf>;

export interface Side {
  readonly site: Site;
  readonly temporal: Client;
  /** The guest's files on the site's only host. */
  readonly paths: ReturnType<typeof pathsOn>;
}

export interface RecoveryStage {
  readonly sites: RecoverySites;
  readonly guest: Guest;
  readonly planFile: string;
  /** The first has the VM. */
  readonly sides: [from: Side, to: Side];
}

export async function composeStage(sites: RecoverySites): Promise<RecoveryStage> {
  const [first, second] =
    await sites.compose({ link: { rateBytesPerSecond: null, rttMs: 10, lossShare: 0 } });
  // Witness fencing needs automatic failover.
  const guest = guestOf({
    name: 'db', octet: 20, image: placeGuestImage(imageDirectory(first.lab)), volume: null,
    failover: 'automatic',
  });
  await first.run('vm', 'create', '--spec', first.file('spec', guest.spec));
  const sideOf = async (site: Site): Promise<Side> => ({
    site, temporal: await connectLabTemporal(site.services),
    paths: pathsOn({ lab: site.lab, host: site.lab.host(1), vm: guest.vm }),
  });
  const planFile = first.file('plan', { name: planName, repository,
    vms: [{ name: guest.vm, timeout: settleMsMax, checks: [{ tcp: 6379 }] }] });
  return { sites, guest, planFile, sides: [await sideOf(first), await sideOf(second)] };
}

export function closeStage({ sides }: RecoveryStage): void {
  for (const { temporal } of sides) closeLater(temporal);
}

/** Waits until a site reports a point later than `afterMs`. Returns its time, or null. */
export function awaitPoint(
  { site: { ledger }, temporal }: Side, { vm }: Guest, afterMs: number,
): Promise<number | null> {
  const read = async (): Promise<number | null> => {
    const entry = await ledger.readVm(vm);
    const [status] = await readReplication(
      { ledger: async () => ledger, temporal: async () => temporal }, entry ? [entry] : []);
    const atMs = status?.newestPoint?.capturedAtMs ?? 0;
    return atMs > afterMs ? atMs : null;
  };
  return pollUntil(() => within(read(), 10_000), { timeoutMs: settleMsMax, intervalMs: 500 });
}
