/** Control's steps for VMs of other sites, repeated and in the wrong order: no Temporal is needed. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { lifecycleSteps } from '../../activities/control-activities.ts';
import { failoverSteps, hostFailoverSteps } from '../../activities/failover-activities.ts';
import { reprotectionSteps } from '../../activities/reprotection-activities.ts';
import { siteFailbackSteps } from '../../activities/site-failback-activities.ts';
import { SiteSteps } from '../../activities/site-steps.ts';
import { firstEpochOf } from '../../contracts/epoch.ts';
import { hostName, siteVm, vmName } from '../../contracts/identity.ts';
import type { Incarnation, SiteName } from '../../contracts/identity.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import { rollBack } from '../../runners/group/ledger-log/backup.ts';
import { rolledBackEpochStep } from '../../runners/ownership/state.ts';
import { decide } from '../../runners/ownership/decide.ts';
import { modelActions } from '../../runners/ownership/model-actions.ts';
import { ed25519Checks } from '../../runners/ownership/signing.ts';
import { LedgerState } from '../../runners/ownership/state.ts';
import { FakeDatacentre } from '../workflows/support/fake-datacentre.ts';
import { FakeSites, siteA, siteB, siteC } from '../workflows/support/fake-sites.ts';

const vm = vmName('web');
const [first, second] = [hostName('x'), hostName('y')];
let centre: FakeDatacentre;
let sites: FakeSites;
const parties = () => ({ ledger: centre.control, sites: new SiteSteps(centre.site) });
const takeOver = (epoch = 0, to = first) =>
  failoverSteps(parties()).proposeFailover({ vm, epoch, to, fenceProof: null });
const desire = (epoch: number, desired: 'running' | 'stopped') =>
  centre.control.propose([{ kind: 'desire', vm, epoch, desired }]);

beforeEach(async () => {
  centre = await FakeDatacentre.open([first, second, 'z']);
  Object.assign(centre, { disks: 1, shared: true, failover: 'automatic' });
  sites = new FakeSites(centre);
  await sites.madeByA(vm);
});
afterEach(() => centre.close());
/** No host may have a lease from before after that. */
const wait = () => centre.lose(hostName('z'));

test('a VM is taken over once, whatever is repeated', async () => {
  sites.isGone = false;
  await expect(takeOver()).rejects.toMatchObject({ code: 'ownership/lease' });
  sites.isGone = true;
  // The group gives it away, and the ledger is not sure yet.
  await expect(takeOver()).rejects.toMatchObject({ code: 'ownership/lease' });
  await wait();
  const there = { host: first, epoch: firstEpochOf(2), desired: 'running', inMigration: false, createdAtMs: expect.any(Number) };
  expect(await takeOver()).toEqual(there);
  expect(await takeOver(0, second)).toEqual(there);
  // One that comes late does not undo what a person has wished since.
  await desire(there.epoch, 'stopped');
  expect(await takeOver()).toEqual({ ...there, desired: 'stopped' });
  await expect(failoverSteps(parties()).proposeFailover({ vm: vmName('other'), epoch: 0, to: first,
    fenceProof: null })).rejects.toMatchObject({ code: 'vm/unknown' });
});

test('a fence proves nothing to other sites, and a stranger may take nothing', async () => {
  const { proposeFailover } = failoverSteps(parties());
  await expect(proposeFailover({ vm, epoch: 0, to: first, fenceProof: 'it burnt' }))
    .rejects.toMatchObject({ code: 'input/invalid' });
  const mail = vmName('mail');
  await sites.madeByA(mail, [siteC]);
  await expect(proposeFailover({ vm: mail, epoch: 0, to: first, fenceProof: null }))
    .rejects.toMatchObject({ code: 'ownership/refused' });
  centre.site = null;
  await expect(takeOver()).rejects.toMatchObject({ code: 'input/invalid' });
});

test('what begins here again is not offered by an earlier run', async () => {
  await wait();
  const { epoch } = await takeOver();
  const { offerVm, surveyReturn } = siteFailbackSteps(parties());
  await expect(offerVm({ vm, epoch, to: siteA })).rejects.toMatchObject({ code: 'ownership/refused' });
  await desire(epoch, 'stopped');
  await expect(offerVm({ vm, epoch, to: siteA })).rejects.toMatchObject({ code: 'ownership/lease' });
  await wait();
  await offerVm({ vm, epoch, to: siteA });
  await offerVm({ vm, epoch, to: siteA });
  expect(await surveyReturn({ site: siteA })).toEqual([]);
  const offered = (await centre.entry(vm))!;
  // Site a does not come for it.
  const again = await takeOver(epoch);
  expect(again.epoch).toBe(firstEpochOf(4));
  await expect(new SiteSteps(centre.site).offer(offered.site!, siteA))
    .rejects.toMatchObject({ code: 'ownership/refused' });
  expect(sites.ask(siteA, { kind: 'take', vm: siteVm(siteA, vm), epoch: 4 }).accepted).toBe(false);
  expect(sites.ask(siteA, { kind: 'read', vm: siteVm(siteA, vm) }).entry).toMatchObject({ owner: siteB });
});

test('a VM is made for sites that there are, and anew for others', async () => {
  const { sites: steps } = parties();
  const own = vmName('own');
  await expect(steps.make(own, [siteA, 'e' as SiteName])).rejects.toMatchObject({ code: 'input/invalid' });
  await expect(steps.make(own, [siteB])).rejects.toMatchObject({ code: 'input/invalid' });
  const first = await steps.make(own, [siteA, siteC]);
  expect(await steps.make(own, [siteC, siteA])).toEqual(first);
  expect((await steps.make(own, [siteA])).epoch).toBeGreaterThan(first.epoch);
  const offer = async () => sites.ask(siteB,
    { kind: 'offer', vm: first.vm, epoch: (await steps.read(first.vm))!.epoch, target: siteA });
  await offer();
  // What is made here is no other site's any more.
  await steps.make(own, [siteA]);
  expect(await steps.read(first.vm)).not.toHaveProperty('offeredTo');
  await offer();
  sites.ask(siteA, { kind: 'take', vm: first.vm, epoch: (await steps.read(first.vm))!.epoch });
  await expect(steps.make(own, [siteA])).rejects.toMatchObject({ code: 'vm/exists' });
});

test('only what can begin is surveyed, and what the other site keeps only when it is gone', async () => {
  const { surveyGoneSite } = hostFailoverSteps(parties());
  sites.isGone = false;
  expect(await surveyGoneSite({ site: siteA, offeredOnly: false })).toMatchObject({
    isOver: false, vms: [{ vm, epoch: 0 }] });
  expect(await surveyGoneSite({ site: siteA, offeredOnly: true })).toMatchObject({ isOver: true, vms: [] });
  expect(await surveyGoneSite({ site: siteC, offeredOnly: false })).toMatchObject({ isOver: true, vms: [] });
  sites.ask(siteA, { kind: 'offer', vm: siteVm(siteA, vm), epoch: 1, target: siteB });
  expect(await surveyGoneSite({ site: siteA, offeredOnly: true })).toMatchObject({ isOver: true, vms: [{ vm }] });
});

const letGo = async (): Promise<number> => {
  await wait();
  const { epoch } = await takeOver();
  await desire(epoch, 'stopped');
  await wait();
  const [verdict] = await centre.control.propose([{ kind: 'cede', vm, epoch }]);
  expect(verdict).toMatchObject({ accepted: true });
  return epoch;
};

test('a VM that was let go of, forgotten and expected again begins under a new epoch', async () => {
  const epoch = await letGo();
  await centre.control.propose([{ kind: 'delete', vm, epoch },
    { kind: 'expect', vm, of: siteVm(siteA, vm), spec: centre.spec(vm) }]);
  expect((await takeOver(epoch)).epoch).toBe(firstEpochOf(3));
});

test('a VM that was stopped when this site lost it is to run when it comes back', async () => {
  await wait();
  const { epoch } = await takeOver();
  await desire(epoch, 'stopped');
  const ofA = siteVm(siteA, vm);
  sites.ask(siteB, { kind: 'offer', vm: ofA, epoch: 2, target: siteA });
  sites.ask(siteA, { kind: 'take', vm: ofA, epoch: 3 });
  await centre.ledger.as({ role: 'ledger', name: 'ledger' }).propose([{ kind: 'cede', vm, epoch }]);
  sites.ask(siteA, { kind: 'offer', vm: ofA, epoch: 4, target: siteB });
  const { surveyGoneSite } = hostFailoverSteps(parties());
  expect(await surveyGoneSite({ site: siteA, offeredOnly: true })).toMatchObject({ vms: [{ vm }] });
});

test('a VM whose deletion broke off is deleted at the sites, too, and its name can be used again', async () => {
  const own = vmName('own');
  const steps = lifecycleSteps(parties());
  const created = { spec: centre.spec(own), host: first, recovery: [siteA] };
  const { epoch } = await steps.createEntry(created);
  const { ask } = centre.site!;
  const read = async () => (await parties().sites.read(siteVm(siteB, own)))!;
  Object.assign(centre.site!, { ask: async () => { throw new CodedError('ownership/unreachable', 'cut'); } });
  await expect(steps.deleteEntry({ vm: own, epoch })).rejects.toThrow();
  Object.assign(centre.site!, { ask });
  // Nobody asked again: the group still thinks that it is here.
  expect((await read()).phase).toBe('owned');
  const again = await steps.createEntry(created);
  expect(again.epoch).toBeGreaterThan(epoch);
  Object.assign(centre.site!, { ask: async () => { throw new CodedError('ownership/unreachable', 'cut'); } });
  await expect(steps.deleteEntry({ vm: own, epoch: again.epoch })).rejects.toThrow();
  Object.assign(centre.site!, { ask });
  await steps.deleteEntry({ vm: own, epoch: again.epoch });
  expect((await read()).phase).toBe('absent');
});

test('a VM that another site has made is deleted when no host may run it here, and nowhere before', async () => {
  await wait();
  const { epoch } = await takeOver();
  const { deleteEntry } = lifecycleSteps(parties());
  const read = async () => (await parties().sites.read(siteVm(siteA, vm)))!;
  await desire(epoch, 'stopped');
  await expect(deleteEntry({ vm, epoch })).rejects.toMatchObject({ code: 'ownership/lease' });
  expect([(await read()).phase, (await centre.entry(vm))?.owner]).toEqual(['owned', first]);
  await wait();
  await deleteEntry({ vm, epoch });
  expect([(await read()).phase, await centre.entry(vm)]).toEqual(['absent', null]);
});

test('a ledger that may have forgotten where a VM began here asks for a new epoch', async () => {
  const backup = centre.ledger.core.state.store();
  await wait();
  await takeOver();
  const later = centre.ledger.core.state.store();
  for (const state of [backup, later]) {
    const { entry } = rollBack(state, 0).vms.find((record) => record.entry.vm === vm)!;
    const { epoch } = (await parties().sites.read(siteVm(siteA, vm)))!;
    expect((await parties().sites.takeOver(entry.site!)).epoch).toBe(epoch + 1);
  }
});

test('a VM that has come here and was not started is started by the next run', async () => {
  await wait();
  const { epoch } = await takeOver();
  const { surveyGoneSite } = hostFailoverSteps(parties());
  const survey = () => surveyGoneSite({ site: siteA, offeredOnly: true });
  const [left] = (await survey()).vms;
  expect(left).toMatchObject({ vm, decided: first });
  expect(await failoverSteps(parties()).planFailover({ vm, epoch: left!.epoch, to: null }))
    .toMatchObject({ to: first, decidedEpoch: epoch });
  await centre.ledger.as({ role: 'host', name: first }).propose([
    { kind: 'started', vm, epoch, incarnation: '0'.repeat(32) as Incarnation, imageStamp: null }]);
  expect((await survey()).vms).toEqual([]);
});

test('what another site was offered and does not begin can be taken back from it', async () => {
  const epoch = await letGo();
  await siteFailbackSteps(parties()).offerVm({ vm, epoch, to: siteA });
  sites.isGone = false;
  const { surveyGoneSite } = hostFailoverSteps(parties());
  expect(await surveyGoneSite({ site: siteC, offeredOnly: true })).toMatchObject({ vms: [] });
  expect(await surveyGoneSite({ site: siteA, offeredOnly: false })).toMatchObject({ isOver: false });
  expect(await surveyGoneSite({ site: siteA, offeredOnly: true })).toMatchObject({ isOver: true, vms: [{ vm }] });
  sites.ask(siteA, { kind: 'take', vm: siteVm(siteA, vm), epoch: 3 });
  expect(await surveyGoneSite({ site: siteA, offeredOnly: true })).toMatchObject({ vms: [] });
});

test('a VM can begin under a name that another one had here, under higher epochs', async () => {
  await letGo();
  const { epoch } = await takeOver();
  expect(epoch).toBe(firstEpochOf(3));
  await desire(epoch, 'stopped');
  await centre.control.propose([{ kind: 'delete', vm, epoch }]);
  const ofC = siteVm(siteC, vm);
  sites.ask(siteC, { kind: 'create', vm: ofC, epoch: 0, recovery: [siteB] });
  sites.ask(siteC, { kind: 'offer', vm: ofC, epoch: 1, target: siteB });
  await centre.control.propose([{ kind: 'expect', vm, of: ofC, spec: centre.spec(vm) }]);
  await wait();
  expect((await takeOver(epoch)).epoch).toBe(firstEpochOf(4));
});

test('a ledger from an old backup gives no epoch again that it has forgotten', async () => {
  const backup = { ...centre.ledger.core.state.store(), vms: [] };
  await wait();
  await takeOver();
  // Checkpoints of the restored one remember it, too.
  const stored = LedgerState.restore(rollBack(backup, 0), 0).store();
  const restored = LedgerState.restore(stored, 0);
  const ask = (event: LedgerEvent) => {
    const { verdict, change } = decide(restored, event, {
      proposer: { role: 'control', name: 'control' }, now: { wallMs: 0, steadyMs: 0 }, checks: ed25519Checks });
    if (change !== null) restored.apply(change);
    return verdict.entry!;
  };
  const own = vmName('own');
  const site = { vm: siteVm(siteB, own), epoch: 2 };
  const made = ask({ kind: 'create', vm: own, host: first, spec: centre.spec(own), site });
  expect(made.epoch).toBe(firstEpochOf(2) + rolledBackEpochStep);
  // `ledger verify` allows it.
  expect(modelActions(null, made)).toEqual(['Init']);
  const expected = ask({ kind: 'expect', vm, of: siteVm(siteA, vm), spec: centre.spec(vm) });
  expect((await parties().sites.takeOver(expected.site!)).epoch).toBe(3);
});

test('a VM that runs gets recovery sites and loses them, whatever is repeated', async () => {
  const own = await centre.runningVm('own', first);
  const of = siteVm(siteB, own);
  const { protectVm } = reprotectionSteps(parties());
  const known = () => sites.ask(siteA, { kind: 'read', vm: of }).entry;
  expect(await protectVm({ vm: own, recovery: [] })).toEqual([]);
  expect(known()).toBeNull();
  await expect(protectVm({ vm: own, recovery: null })).rejects.toMatchObject({ code: 'input/invalid' });
  const before = (await centre.entry(own))!;
  const wish = { vm: own, recovery: [siteA, siteC] };
  expect(await protectVm(wish)).toEqual([{ site: siteA, standby: null }, { site: siteC, standby: null }]);
  sites.ask(siteA, { kind: 'standby', vm: of, is: 'ready' });
  sites.ask(siteC, { kind: 'standby', vm: of, is: 'no-room' });
  expect(await protectVm(wish)).toEqual([{ site: siteA, standby: 'ready' }, { site: siteC, standby: 'no-room' }]);
  // It goes on as it was, but its hosts' leases end with this site's.
  expect(await centre.entry(own)).toMatchObject({ epoch: before.epoch, owner: first, site: { vm: of, epoch: 1 } });
  expect(await protectVm({ vm: own, recovery: null })).toEqual([{ site: siteA, standby: 'ready' }]);
  sites.liars.push(siteA);
  await expect(protectVm({ vm: own, recovery: [siteA, siteC] })).rejects.toMatchObject({ code: 'input/invalid' });
  await expect(protectVm({ vm: own, recovery: [siteB] })).rejects.toMatchObject({ code: 'input/invalid' });
  expect(await protectVm({ vm: own, recovery: [] })).toEqual([]);
  expect(known()).toMatchObject({ owner: siteB, recovery: [] });
  expect((await centre.entry(own))?.site).toBeUndefined();
  await protectVm({ vm: own, recovery: [siteC] });
  expect((await centre.entry(own))?.site).toEqual({ vm: of, epoch: 1 });
});

test('a VM that came under the sites while it ran is forgotten there with its end', async () => {
  const own = await centre.runningVm('own', first);
  await reprotectionSteps(parties()).protectVm({ vm: own, recovery: [siteC] });
  const { deleteEntry } = lifecycleSteps(parties());
  const { epoch } = (await centre.entry(own))!;
  await centre.control.propose([{ kind: 'desire', vm: own, epoch, desired: 'stopped' }]);
  await wait();
  await deleteEntry({ vm: own, epoch });
  expect(sites.ask(siteA, { kind: 'read', vm: siteVm(siteB, own) }).entry).toMatchObject({ phase: 'absent' });
});
