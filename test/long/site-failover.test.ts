/**
 * Four sites as processes and the ledgers of two, over mutual TLS: the voice of one falls, its hosts
 * lose their leases, the other one begins the VM and gives it back. Hosts here only ask for leases.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { failoverSteps } from '../../activities/failover-activities.ts';
import { siteFailbackSteps } from '../../activities/site-failback-activities.ts';
import { siteEpochOf } from '../../contracts/epoch.ts';
import type { CodedError } from '../../contracts/failures.ts';
import { nonRetryableCodes } from '../../contracts/failures.ts';
import { siteVm, vmName } from '../../contracts/identity.ts';
import type { SiteName } from '../../contracts/identity.ts';
import { SiteProcesses } from '../../lab/sites.ts';
import { retryOnError } from '../../lib/poll.ts';
import { must } from '../support/ledger-fixtures.ts';
import { sharedSpec, siteLedger } from '../support/site-ledger.ts';
import type { SiteLedger } from '../support/site-ledger.ts';

const vm = vmName('web');
const spec = sharedSpec(vm);
const ends: (() => Promise<unknown> | void)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

/** Asks for a lease until none is given; answers when the last one ended. */
async function untilNoLease({ asHost }: SiteLedger, epoch: number): Promise<number> {
  let endsAtMs = 0;
  for (;;) {
    const sentAtMs = performance.now();
    const [verdict] = await asHost.propose([{ kind: 'renew', vm, epoch }]);
    if (verdict?.accepted !== true) return endsAtMs;
    endsAtMs = Math.max(endsAtMs, sentAtMs + verdict.leaseTtlMs!);
    await sleep(200);
  }
}

/** As Temporal repeats a step. */
const until = <T>(act: () => Promise<T>): Promise<T> => retryOnError(act, {
  timeoutMs: Infinity, intervalMs: 200,
  isTransient: (error) => !nonRetryableCodes.includes((error as CodedError).code),
});

test('a VM goes to another site when the lease of its own is over, and comes back', { timeout: 240_000 }, async () => {
  const all = await SiteProcesses.prepare(4);
  ends.push(() => all.end());
  await Promise.all(all.names.map((name) => all.start(name)));
  const [a, b] = all.names as [SiteName, SiteName];
  const [first, second] = [await siteLedger(all, a), await siteLedger(all, b)];
  ends.push(first.close, second.close);
  const site = await first.sites.make(vm, [b]);
  const made = await must(first.control.propose([{ kind: 'create', vm, host: first.host, spec, site }]));
  await must(second.control.propose([{ kind: 'expect', vm, of: siteVm(a, vm), spec }]));
  const asked = { vm, epoch: 0, to: second.host, fenceProof: null };
  const takeOver = failoverSteps({ ledger: second.control, sites: second.sites }).proposeFailover;
  await expect.poll(async () => (await first.asHost.propose([
    { kind: 'renew', vm, epoch: made!.epoch }]))[0]?.accepted, { timeout: 10_000 }).toBe(true);
  await expect(takeOver(asked)).rejects.toMatchObject({ code: 'ownership/lease' });

  const proof = await first.asOperator.proveOwner(vm);
  expect([proof?.entry.owner, all.isProven(proof!.outcome!)]).toEqual([first.host, true]);

  await all.kill(a);
  const lastLease = untilNoLease(first, made!.epoch);
  const { epoch } = await until(() => takeOver(asked));
  expect(siteEpochOf(epoch)).toBe(2);
  expect(performance.now()).toBeGreaterThan(await lastLease);
  await expect.poll(async () => (await second.asHost.propose([{ kind: 'renew', vm, epoch }]))[0]?.accepted,
    { timeout: 10_000 }).toBe(true);

  // Site a is back, and learns what it has lost before it has a lease.
  await all.start(a);
  await expect.poll(async () => (await first.control.readVm(vm))?.owner, { timeout: 20_000 }).toBeNull();
  const failback = siteFailbackSteps({ ledger: second.control, sites: second.sites });
  await must(second.control.propose([{ kind: 'desire', vm, epoch, desired: 'stopped' }]));
  expect(await failback.surveyReturn({ site: a })).toEqual([{ vm, epoch, host: second.host }]);
  await until(() => failback.offerVm({ vm, epoch, to: a }));
  const home = failoverSteps({ ledger: first.control, sites: first.sites });
  const back = await until(() => home.proposeFailover(
    { vm, epoch: made!.epoch, to: first.host, fenceProof: null }));
  expect(siteEpochOf(back.epoch)).toBe(4);
  const owners = [first, second].map(async ({ control }) => (await control.readVm(vm))?.owner);
  expect(await Promise.all(owners)).toEqual([first.host, null]);
});
