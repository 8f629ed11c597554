/** The simulation of test/group/site-leases.test.ts finds each rule that is taken out. */
import { expect, test } from 'vitest';
import { SiteWorld } from '../group/site-world.ts';
import type { SiteCode } from '../group/site-world.ts';
import type { Mutant } from '../ownership/mutants.ts';
import { mutated } from '../ownership/mutate.ts';

const runMs = 600_000;
const lease = 'runners/ledger/site-lease.ts';
const table = 'runners/group/sites/site-ownership.ts';
/** `seed`: the first that shows it, so that others are tried only when the code has changed. */
const mutants: readonly (Mutant & { readonly seed?: number })[] = [
  { name: "a host's lease outlives its site's", file: 'runners/ownership/site-events.ts',
    find: 'site === undefined ? Infinity :', replace: 'site === undefined || (siteLeaseMs?.(site) ?? 0) > 0 ? Infinity :' },
  { seed: 19, name: 'a VM is offered that a host may run', file: 'runners/ownership/site-events.ts',
    find: 'if (isGiven && !hasLeaseRunOut(', replace: 'if (isGiven && entry.epoch < 0 && !hasLeaseRunOut(' },
  { seed: 84, name: 'a late offer is for whatever epoch there is', file: 'activities/site-steps.ts',
    find: "{ kind: 'offer', vm, epoch, target }", replace: "{ kind: 'offer', vm, epoch: (await this.read(vm))!.epoch, target }" },
  { seed: 44, name: 'a lease from before a VM came under the sites counts for its failover', file: table,
    find: 'lease <= (naming?.lease ?? 0)', replace: 'lease < 0' },
  { seed: 26, name: 'an old word on recovery sites counts', file: table, find: 'number !== naming', replace: 'number < naming' },
  { seed: 104, name: 'a VM is taken out while others bring it in', file: 'runners/ownership/site-events.ts',
    find: 'return naming > event.naming', replace: 'return naming < 0' },
  { name: 'a VM is taken out before the sites know', file: 'activities/reprotection-activities.ts',
    find: '    const naming = await sites.unprotect(site);\n    await share(entry, null, naming);\n',
    replace: '    await share(entry, null, (await sites.namingOf(site.vm)) + 1);\n    await sites.unprotect(site);\n' },
  { name: 'a lease is called over too early', file: 'runners/group/sites/site-lapses.ts',
    find: 'leaseOutAfterMs(timing.siteLeaseTtlMs)', replace: 'timing.siteLeaseTtlMs / 2' },
  { seed: 19, name: 'a renewal does not make void what was signed before', file: table,
    find: ' || of.lease !== lease', replace: '' },
  { name: 'one word is enough for a failover', file: table,
    find: 'signers.size > liarCountMax', replace: 'signers.size >= liarCountMax' },
  { name: 'a site has a lease before it has learnt what it has lost', file: table,
    find: 'lostCount !== standing.lostCount', replace: 'lostCount < 0' },
  { seed: 119, name: 'a lease is counted from its answer', file: lease,
    find: 'this.#endsAtMs = sentAtMs + timing', replace: 'this.#endsAtMs = this.#options.boottimeMs() + timing' },
  { seed: 4, name: 'a ledger that starts counts its lease as just renewed', file: lease,
    find: '    this.#options = options;\n', replace: '    this.#options = options;\n    setImmediate(() => { this.#endsAtMs = options.boottimeMs() + timing.siteLeaseTtlMs; });\n' },
  { seed: 4, name: 'a lease is for VMs that the site has no more', file: lease,
    find: 'if (this.#epochs.get(vm) === epoch) return', replace: 'if (this.#epochs.has(vm) || epoch > 0) return' },
];

test.each(mutants)('it is found when $name', async (mutant) => {
  const copy = await mutated(mutant);
  try {
    const code: SiteCode = {
      ...await copy.load<SiteCode>('runners/group/ledger-log/backup.ts'),
      ...await copy.load<SiteCode>(table), ...await copy.load<SiteCode>(lease),
      ...await copy.load<SiteCode>('runners/group/sites/site-lapses.ts'),
      ...await copy.load<SiteCode>('activities/site-steps.ts'),
      ...await copy.load<SiteCode>('activities/reprotection-activities.ts'),
      ...await copy.load<SiteCode>('runners/ownership/decide.ts'),
      ...await copy.load<SiteCode>('runners/ownership/state.ts'),
    };
    // Always the same seeds: what is found once is found each time.
    const { seed: first = 1 } = mutant;
    for (let round = first; round < first + 120; round += 1) {
      const world = new SiteWorld(code, round);
      await world.run(runMs);
      if (world.violation !== null) return;
    }
    expect.unreachable('the mutant survives');
  } finally {
    await copy.close();
  }
}, 180_000);
