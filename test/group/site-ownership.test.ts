import { expect, test } from 'vitest';
import { cheapSignatures } from '../../lab/sim/cheap-signatures.ts';
import { Random } from '../../lab/sim/random.ts';
import type { SiteName, SiteVm } from '../../contracts/identity.ts';
import type { SiteEntry, SiteEvent, SiteLapse, SiteVerdict, Standby } from '../../contracts/sites/ownership.ts';
import { pbftLimits } from '../../runners/group/pbft/limits.ts';
import { SiteTable, lapseText, lookedAtMax, namesOfSiteMax, quiescedText } from '../../runners/group/sites/site-ownership.ts';

const sites = ['a', 'b', 'c', 'd'] as SiteName[];
const [a, b, c, d] = [0, 1, 2, 3] as const;
const web = 'a/web' as SiteVm;
const digest = '5'.repeat(64);

const newTable = () => new SiteTable({ sites, signatures: cheapSignatures(0) });
const propose = (table: SiteTable, member: number, event: SiteEvent): SiteVerdict =>
  JSON.parse(table.execute(JSON.stringify(event), { member })) as SiteVerdict;
const quiesced = (by: number, to: number, { vm, epoch }: Pick<SiteEntry, 'vm' | 'epoch'>) =>
  cheapSignatures(by).sign(quiescedText({ vm, epoch, target: sites[to]!, digest }));
const owned = (owner: string, epoch: number) =>
  ({ accepted: true, entry: { vm: web, owner, epoch, phase: 'owned' } });
const refused = (reason: string) => ({ accepted: false, reason });

test('a VM is made, goes to another site and back, and ends; its epoch only rises', () => {
  const table = newTable();
  expect(propose(table, a, { kind: 'create', vm: web, epoch: 0 })).toMatchObject(owned('a', 1));
  const toB = { kind: 'commit', vm: web, epoch: 1, digest, quiesced: quiesced(a, b, { vm: web, epoch: 1 }) } as const;
  expect(propose(table, b, toB)).toMatchObject(owned('b', 2));
  // Whoever repeats sees in the entry that it was done.
  expect(propose(table, b, toB)).toMatchObject({ ...refused('its epoch is 2'), entry: { owner: 'b', epoch: 2 } });
  expect(propose(table, a, { kind: 'commit', vm: web, epoch: 2, digest, quiesced: quiesced(b, a, { vm: web, epoch: 2 }) }))
    .toMatchObject(owned('a', 3));
  expect(propose(table, a, { kind: 'delete', vm: web, epoch: 3 })).toMatchObject({ accepted: true, entry: { phase: 'absent', epoch: 4 } });
  expect(propose(table, a, { kind: 'create', vm: web, epoch: 0 })).toMatchObject(refused('its epoch is 4'));
  expect(propose(table, a, { kind: 'create', vm: web, epoch: 4 })).toMatchObject(owned('a', 5));
  expect(propose(table, c, { kind: 'read', vm: web })).toMatchObject(owned('a', 5));
});

test('an owner that goes on takes back what it has signed', () => {
  const table = newTable();
  propose(table, a, { kind: 'create', vm: web, epoch: 0 });
  const late = { kind: 'commit', vm: web, epoch: 1, digest, quiesced: quiesced(a, b, { vm: web, epoch: 1 }) } as const;
  expect(propose(table, a, { kind: 'abort', vm: web, epoch: 1 })).toMatchObject(owned('a', 2));
  expect(propose(table, b, late)).toMatchObject(refused('its epoch is 2'));
  expect(propose(table, b, { ...late, epoch: 2 })).toMatchObject(refused('a has not signed that'));
});

test('what is offered goes to that site only, until the owner has changed its mind', () => {
  const table = newTable();
  propose(table, a, { kind: 'create', vm: web, epoch: 0, recovery: [sites[c]!] });
  const offer = { kind: 'offer', vm: web, epoch: 1, target: sites[b]! } as const;
  expect(propose(table, b, offer)).toMatchObject(refused('a owns it'));
  expect(propose(table, a, { ...offer, target: 'e' as SiteName })).toMatchObject(refused('there is no site e'));
  expect(propose(table, b, { kind: 'take', vm: web, epoch: 1 })).toMatchObject(refused('a keeps it'));
  expect(propose(table, a, offer)).toMatchObject({ entry: { owner: 'a', epoch: 2, offeredTo: 'b' } });
  // Its hosts may not run it, under whatever epoch.
  expect(propose(table, a, { kind: 'look', vms: [web] })).toMatchObject({ epochs: [0] });
  const copy = newTable();
  copy.restore(table.snapshot());
  expect(copy.snapshot()).toBe(table.snapshot());
  for (const one of [table, copy]) {
    expect(propose(one, c, { kind: 'take', vm: web, epoch: 2 })).toMatchObject(refused('a keeps it'));
    expect(propose(one, b, { kind: 'take', vm: web, epoch: 2 })).toMatchObject(owned('b', 3));
    expect(propose(one, b, { kind: 'read', vm: web }).entry).not.toHaveProperty('offeredTo');
  }
  const other = newTable();
  propose(other, a, { kind: 'create', vm: web, epoch: 0 });
  propose(other, a, offer);
  expect(propose(other, a, { kind: 'abort', vm: web, epoch: 2 })).toMatchObject(owned('a', 3));
  expect(propose(other, b, { kind: 'take', vm: web, epoch: 3 })).toMatchObject(refused('a keeps it'));
});

test('a commit is for the site, the epoch and the bytes that the owner has named', () => {
  const table = newTable();
  propose(table, a, { kind: 'create', vm: web, epoch: 0 });
  const toB = { kind: 'commit', vm: web, epoch: 1, digest, quiesced: quiesced(a, b, { vm: web, epoch: 1 }) } as const;
  for (const [member, event] of [
    [d, toB], [b, { ...toB, digest: '6'.repeat(64) }],
    [b, { ...toB, quiesced: quiesced(b, b, { vm: web, epoch: 1 }) }], [b, { ...toB, quiesced: '' }],
  ] as const) expect(propose(table, member, event)).toMatchObject(refused('a has not signed that'));
  expect(propose(table, b, toB)).toMatchObject(owned('b', 2));
});

test('a site can neither take names of others nor fill the table', () => {
  const table = newTable();
  expect(propose(table, d, { kind: 'create', vm: web, epoch: 0 })).toMatchObject(refused('only a makes VMs of that name'));
  for (let number = 0; number < namesOfSiteMax; number += 1) {
    propose(table, d, { kind: 'create', vm: `d/vm-${number}` as SiteVm, epoch: 0 });
  }
  expect(propose(table, d, { kind: 'create', vm: 'd/more' as SiteVm, epoch: 0 })).toMatchObject({ accepted: false });
  expect(propose(table, a, { kind: 'create', vm: web, epoch: 0 })).toMatchObject(owned('a', 1));
});

const nonce = 'a1'.repeat(8);
const renew = (lostCount: number): SiteEvent => ({ kind: 'renew', lostCount, nonce });
const lapse = (of: number, lease: number, by: readonly number[]): SiteLapse => ({
  site: sites[of]!, lease,
  signatures: by.map((member) => ({
    member, signature: cheapSignatures(member).sign(lapseText({ site: sites[of]!, lease })) })),
});
const failover = (epoch: number, over: SiteLapse): SiteEvent => ({ kind: 'failover', vm: web, epoch, lapse: over });

test('a VM goes to a site that its owner has named, when enough have seen the last lease end', () => {
  const table = newTable();
  propose(table, a, { kind: 'create', vm: web, epoch: 0, recovery: [sites[b]!, sites[a]!, sites[b]!] });
  expect(propose(table, b, failover(1, lapse(a, 0, [b, c, d])))).toMatchObject(refused('a has never had a lease'));
  expect(propose(table, a, renew(0))).toMatchObject({ accepted: true, standing: { lease: 1, lostCount: 0 } });
  expect(propose(table, c, failover(1, lapse(a, 1, [b, c])))).toMatchObject(refused('a has not named c for it'));
  const [signed] = lapse(a, 1, [b]).signatures as [SiteLapse['signatures'][number]];
  for (const signatures of [
    [signed], [signed, signed], [signed, { member: c, signature: signed.signature }],
    [signed, { ...signed, member: 4 }],
  ]) {
    expect(propose(table, b, failover(1, { ...lapse(a, 1, []), signatures }))).toMatchObject(refused('too few have seen lease 1 end'));
  }
  // The owner was only slow: what was signed about its lease before is void.
  const late = lapse(a, 1, [b, c]);
  propose(table, a, renew(0));
  expect(propose(table, b, failover(1, late))).toMatchObject(refused('a has lease 2'));
  expect(propose(table, b, failover(1, lapse(c, 2, [b, c])))).toMatchObject(refused('a has lease 2'));
  expect(propose(table, b, failover(1, lapse(a, 2, [b, c])))).toMatchObject({
    accepted: true, entry: { owner: 'b', epoch: 2, recovery: ['a'] } });
  expect(propose(table, b, failover(2, lapse(a, 2, [b, c])))).toMatchObject(refused('it is there already'));
});

test('a site has no lease before it has learnt what it has lost', () => {
  const table = newTable();
  propose(table, a, { kind: 'create', vm: web, epoch: 0, recovery: [sites[b]!] });
  propose(table, a, renew(0));
  const look = { kind: 'look', vms: [web, 'a/other' as SiteVm] } as const;
  expect(propose(table, a, look)).toMatchObject({ epochs: [1, null], standing: { lease: 1, lostCount: 0 } });
  propose(table, b, failover(1, lapse(a, 1, [b, c])));
  const copy = newTable();
  copy.restore(table.snapshot());
  for (const one of [table, copy]) {
    expect(propose(one, a, renew(0))).toMatchObject({ ...refused('it has lost VMs since'), standing: { lease: 1, lostCount: 1 } });
    expect(propose(one, a, look)).toMatchObject({ epochs: [0, null], standing: { lostCount: 1 } });
    expect(propose(one, a, renew(1))).toMatchObject({ accepted: true, standing: { lease: 2, lostCount: 1 } });
    expect(propose(one, b, look)).toMatchObject({ epochs: [2, null], standing: { lease: 0 } });
  }
  expect(copy.snapshot()).toBe(table.snapshot());
});

test('a look at as many VMs as allowed fits into a request of the group, and so does its answer', () => {
  const vms = Array.from({ length: lookedAtMax }, (_, at) => `${'s'.repeat(30)}/${'v'.repeat(37)}-${10 + at}` as SiteVm);
  const operation = JSON.stringify({ kind: 'look', vms });
  expect(operation.length).toBeLessThan(pbftLimits.operationLengthMax);
  expect(JSON.parse(newTable().execute(operation, { member: a }))).toMatchObject({ accepted: true });
});

test.each([
  '', 'null', '[]', '{"kind":"steal","vm":"a/web"}', '{"kind":"read","vm":"web"}', '{"kind":"read","vm":"a/../b"}',
  '{"kind":"delete","vm":"a/web","epoch":1.5}', '{"kind":"read","vm":"a/web","more":1}',
  '{"kind":"create","vm":"__proto__/web","epoch":0}',
])('%s is no event', (operation) => {
  expect(JSON.parse(newTable().execute(operation, { member: a }))).toMatchObject(refused('this is no event'));
});

const seed = Number(process.env['NOVACRON_SEED'] ?? Date.now() % 1_000_000);
test(`whatever a site proposes, VMs of others change by their own word only (NOVACRON_SEED=${seed})`, () => {
  const random = new Random(seed);
  const table = newTable();
  const vms = ['a/one', 'b/two', 'd/three'] as SiteVm[];
  /** What each owner has really signed. */
  const signed = new Set<string>();
  const collected: string[] = [];
  const entryOf = (vm: SiteVm) => propose(table, a, { kind: 'read', vm }).entry;
  let changes = 0;
  for (let step = 0; step < 3_000; step += 1) {
    const vm = random.pick(vms);
    const before = entryOf(vm);
    const epoch = (before?.epoch ?? 0) - (random.below(10) === 0 ? 1 : 0);
    if (before !== null && random.below(4) === 0) {
      const target = random.below(4);
      const text = quiescedText({ vm, epoch: before.epoch, target: sites[target]!, digest });
      signed.add(`${before.owner} ${text}`);
      collected.push(cheapSignatures(sites.indexOf(before.owner)).sign(text));
    }
    const member = random.below(4);
    const event: SiteEvent = random.pick<() => SiteEvent>([
      () => ({ kind: 'create', vm, epoch }), () => ({ kind: 'abort', vm, epoch }),
      () => ({ kind: 'delete', vm, epoch }), () => ({ kind: 'take', vm, epoch }),
      () => ({ kind: 'offer', vm, epoch, target: random.pick(sites) }),
      () => ({ kind: 'commit', vm, epoch, digest, quiesced: collected.length === 0 ? '' : random.pick(collected.slice(-4)) }),
    ])();
    if (epoch < 0) continue;
    propose(table, member, event);
    const after = entryOf(vm);
    if (JSON.stringify(after) === JSON.stringify(before)) continue;
    changes += 1;
    expect(after).toMatchObject({ owner: sites[member], epoch: (before?.epoch ?? 0) + 1 });
    if (before?.phase !== 'owned' || before.owner === sites[member]) continue;
    const text = quiescedText({ vm, epoch: before.epoch, target: sites[member]!, digest });
    expect(signed.has(`${before.owner} ${text}`) || before.offeredTo === sites[member]).toBe(true);
    const copy = newTable();
    copy.restore(table.snapshot());
    expect(copy.snapshot()).toBe(table.snapshot());
  }
  expect(changes).toBeGreaterThan(100);
});

test('an owner names recovery sites anew, and the end of a lease from before gives them nothing', () => {
  const table = newTable();
  propose(table, a, { kind: 'create', vm: web, epoch: 0 });
  propose(table, a, renew(0));
  const protect = (naming: number, recovery: readonly number[], epoch = 1): SiteEvent =>
    ({ kind: 'protect', vm: web, epoch, naming, recovery: recovery.map((site) => sites[site]!) });
  expect(propose(table, b, protect(0, [b]))).toMatchObject(refused('a owns it'));
  expect(propose(table, a, protect(0, [b], 2))).toMatchObject(refused('its epoch is 1'));
  expect(propose(table, a, protect(0, [c, b, a]))).toMatchObject({ accepted: true,
    entry: { epoch: 1, recovery: ['b', 'c'], naming: { number: 1, lease: 1 } } });
  // Somebody who is late with an older wish.
  expect(propose(table, a, protect(0, [d]))).toMatchObject(refused('its recovery sites were named 1 times'));
  expect(propose(table, b, failover(1, lapse(a, 1, [b, c])))).toMatchObject(refused('a had no lease since it named b'));
  propose(table, a, renew(0));
  expect(propose(table, b, failover(1, lapse(a, 2, [b, c])))).toMatchObject({ accepted: true,
    entry: { owner: 'b', recovery: ['c', 'a'], naming: { number: 1, lease: 0 } } });
});

test('sites say whether they could begin a VM, and all answer in the same words after a restore', () => {
  const [table, other] = [newTable(), newTable()];
  propose(table, a, { kind: 'create', vm: web, epoch: 0, recovery: [sites[b]!] });
  const say = (site: number, is: Standby) => propose(table, site, { kind: 'standby', vm: web, is });
  expect(say(a, 'ready')).toMatchObject(refused('no other site has it'));
  say(d, 'no-room');
  say(b, 'no-segment');
  propose(table, a, { kind: 'protect', vm: web, epoch: 1, naming: 0, recovery: [sites[c]!] });
  expect(say(b, 'ready')).toMatchObject({ entry: { recovery: ['c'],
    standby: [{ site: 'b', is: 'ready' }, { site: 'd', is: 'no-room' }] } });
  expect(propose(table, d, { kind: 'look', vms: [web] })).toMatchObject({ epochs: [0], standbys: ['no-room'] });
  other.restore(table.snapshot());
  expect(other.snapshot()).toBe(table.snapshot());
  for (const event of [
    { kind: 'read', vm: web }, { kind: 'offer', vm: web, epoch: 1, target: sites[b]! }, { kind: 'abort', vm: web, epoch: 2 },
  ] as const) {
    expect(JSON.stringify(propose(other, a, event))).toBe(JSON.stringify(propose(table, a, event)));
  }
});
