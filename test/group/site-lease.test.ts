/** The lease that a site's ledger keeps, by its own clock. */
import { expect, test, vi } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import type { SiteVm } from '../../contracts/identity.ts';
import type { SiteEvent, SiteVerdict } from '../../contracts/sites/ownership.ts';
import { SiteLease } from '../../runners/ledger/site-lease.ts';
import type { LeasedLedger, SiteLeaseOptions } from '../../runners/ledger/site-lease.ts';
import { silent } from '../support/ledger-fixtures.ts';

const tenure = { vm: 'a/web' as SiteVm, epoch: 3 };

test('a VM that has just come does not wait for the next renewal', async () => {
  const asked: SiteEvent['kind'][] = [];
  const standing = { lease: 1, lostCount: 0 };
  const site = { ask: async (event: SiteEvent) => {
    asked.push(event.kind);
    const epochs = event.kind === 'look' ? event.vms.map(() => tenure.epoch) : [];
    return { verdict: { accepted: true, reason: null, entry: null, standing, epochs } satisfies SiteVerdict };
  } } as unknown as SiteLeaseOptions['site'];
  const vms = new Map<unknown, unknown>();
  const lease = new SiteLease({ site, logger: silent });
  const keeping = lease.keep({ state: { vms }, propose: async () => [] } as unknown as LeasedLedger);
  await vi.waitFor(() => expect(asked).toEqual(['look', 'renew']));
  expect(lease.leftMs(tenure)).toBe(0);
  // Asked for in vain, once: nothing here is known under that name.
  expect(lease.leftMs(tenure)).toBe(0);
  await vi.waitFor(() => expect(asked).toEqual(['look', 'renew', 'renew']));
  vms.set('web', { entry: { vm: vmName('web'), phase: 'owned', owner: 'a1', epoch: 1, site: tenure } });
  const newer = { ...tenure, epoch: 4 };
  expect(lease.leftMs(newer)).toBe(0);
  await vi.waitFor(() => expect(lease.leftMs(tenure)).toBeGreaterThan(29_000), { timeout: 1_000 });
  expect(lease.leftMs(newer)).toBe(0);
  keeping.close();
});
