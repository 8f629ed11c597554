/**
 * Two ledgers and the group of sites about one VM that is handed over between them: what is asked
 * gets lost, answers too, ledgers begin anew, and the source wants it back at any moment. In the end
 * one of them has it, and it is the one that the group says.
 */
import { setImmediate as turn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { firstEpochOf, siteEpochOf } from '../../contracts/epoch.ts';
import { CodedError } from '../../contracts/failures.ts';
import { hostName, siteVm } from '../../contracts/identity.ts';
import type { Identity, SiteName } from '../../contracts/identity.ts';
import type { LedgerEvent, Verdict, VmEntry } from '../../contracts/ownership.ts';
import type { SiteEvent, SiteVerdict } from '../../contracts/sites/ownership.ts';
import { Random } from '../../lab/sim/random.ts';
import type { SiteClient } from '../../client/site-client.ts';
import { memoryStorage } from '../../runners/testing/memory-storage.ts';
import { quiescedText, SiteTable } from '../../runners/group/sites/site-ownership.ts';
import { LedgerCore } from '../../runners/ledger/core.ts';
import { SiteMigrations } from '../../runners/ledger/site-migrations.ts';
import {
  asHost, control, hostA, hostB, hostKey, joinHost, moveId, must, record, silent, spec, vm, vmm,
} from '../support/ledger-fixtures.ts';

const names = ['a', 'b', 'c', 'd'] as SiteName[];
const of = siteVm(names[0]!, vm);
const epoch = firstEpochOf(1);
const migration = moveId('r1');
const patienceMs = 20_000;
const unreachable = () => new CodedError('ownership/unreachable', 'no answer');

class Group {
  readonly table = new SiteTable({
    sites: names, signatures: { verifies: (member, text, signature) => signature === `${member} ${text}` } });
  readonly random: Random;
  trouble = 0.3;

  constructor(random: Random) {
    this.random = random;
  }
  now(member: number, event: SiteEvent): SiteVerdict {
    return JSON.parse(this.table.execute(JSON.stringify(event), { member })) as SiteVerdict;
  }
  async maybe(): Promise<void> {
    for (let count = this.random.below(4); count > 0; count -= 1) await turn();
    if (this.random.isHit(this.trouble)) throw unreachable();
  }
  clientOf(member: number): Pick<SiteClient, 'ask' | 'quiesced'> {
    return {
      ask: async (event) => {
        await this.maybe();
        const verdict = this.now(member, event);
        await this.maybe();
        return { verdict } as Awaited<ReturnType<SiteClient['ask']>>;
      },
      quiesced: async (handOver) => {
        await this.maybe();
        return `${member} ${quiescedText(handOver)}`;
      },
    };
  }
}

/** A site's ledger, which may begin anew at any moment. */
class Place {
  core!: LedgerCore;
  moves!: SiteMigrations;
  readonly storage = memoryStorage();
  readonly group: Group;
  readonly member: number;

  constructor(group: Group, member: number) {
    this.group = group;
    this.member = member;
  }
  async open(): Promise<void> {
    this.moves = new SiteMigrations({
      site: this.group.clientOf(this.member), learn: () => undefined, logger: silent, retryEveryMs: 0 });
    this.core = await LedgerCore.open({
      storage: this.storage, logger: silent, onEntry: this.moves.note, siteLeaseMs: () => 30_000 });
    this.moves.begin(this.core);
  }
  async close(): Promise<void> {
    this.moves.close();
    await this.core.close();
  }
  async beginAnew(): Promise<void> {
    await this.close();
    await this.open();
  }
  /** As hosts ask: again, until there is an answer. */
  async ask(event: LedgerEvent, who: Identity): Promise<Verdict> {
    for (;;) {
      try {
        const verdicts = await this.moves.attested(await this.core.propose([event], who));
        return verdicts[0]!;
      } catch (error) {
        if (!(error instanceof CodedError && error.code === 'ownership/unreachable')) throw error;
        await turn();
      }
    }
  }
  get entry(): VmEntry { return this.core.readVm(vm)!; }
}

/** A VM that runs at `a`, and whose move to `b` both ledgers have begun. */
async function beginMove(group: Group): Promise<readonly [Place, Place]> {
  const [a, b] = [new Place(group, 0), new Place(group, 1)];
  await Promise.all([a.open(), b.open()]);
  const forSites = spec({ failover: 'automatic', disks: [{
    name: 'data', format: 'raw', sizeBytes: 1 << 20, sourceImage: null,
    volume: { kind: 'shared', name: 'data', server: { name: 'store', address: '198.18.0.3', port: 7500 } } }] });
  group.now(0, { kind: 'create', vm: of, epoch: 0, recovery: [names[1]!] });
  await must(a.core.propose([joinHost(hostA)], asHost(hostA)));
  await must(b.core.propose([joinHost(hostB)], asHost(hostB)));
  await must(a.core.propose([
    { kind: 'create', vm, host: hostA, spec: forSites, site: { vm: of, epoch: 1 } },
    { kind: 'desire', vm, epoch, desired: 'running' }], control));
  await must(a.core.propose([{ kind: 'started', vm, epoch, incarnation: vmm(1), imageStamp: null }], asHost(hostA)));
  await must(b.core.propose([{ kind: 'expect', vm, of, spec: forSites }], control));
  await must(a.core.propose([{
    kind: 'prepare', vm, migration, epoch, target: hostName('far'), postCopyAllowed: false, commitDelegated: true,
    far: { site: names[1]!, address: '192.0.2.9', port: 7401 } }], control));
  await must(b.core.propose([{ kind: 'prepare', vm, migration, epoch: 0, target: hostB,
    postCopyAllowed: false, commitDelegated: true, siteEpoch: 1 }], asHost(hostB)));
  return [a, b];
}

async function play(seed: number): Promise<SiteName> {
  const random = new Random(seed);
  const group = new Group(random);
  const [a, b] = await beginMove(group);
  const late = async () => { for (let count = random.below(60); count > 0; count -= 1) await turn(); };
  const attested = (host: typeof hostA) => record({ migration, epoch, ioSequence: [] }, hostKey(host).privateKey);
  const quiesced = await a.ask({ kind: 'quiesced', vm, migration, epoch, record: attested(hostA) }, asHost(hostA));
  const evidence = quiesced.accepted ? quiesced.evidence! : '';
  await Promise.all([
    late().then(() => b.ask({ kind: 'ready', vm, migration, epoch: 0, record: attested(hostB),
      arrival: { incarnation: vmm(2), quiesced: evidence } }, asHost(hostB))),
    late().then(() => a.ask({ kind: 'abort', vm, migration, epoch, reason: 'no answer' }, control)),
    late().then(() => (random.isHit(0.3) ? a.beginAnew() : undefined)),
    late().then(() => (random.isHit(0.3) ? b.beginAnew() : undefined)),
    late().then(() => b.moves.sweep()).catch(() => undefined),
  ]);
  // Ledgers ask again after a real millisecond, and a quiet machine has thousands of turns in that time.
  const endsAtMs = performance.now() + patienceMs;
  while (a.entry.phase === 'preparing' || b.entry.phase === 'preparing') {
    if (performance.now() > endsAtMs) throw new Error(`seed ${seed}: a ${a.entry.cause}, b ${b.entry.cause}`);
    await turn();
  }
  const { owner, epoch: siteEpoch } = group.now(2, { kind: 'read', vm: of }).entry!;
  const [here, there] = owner === names[0] ? [a.entry, b.entry] : [b.entry, a.entry];
  expect([here.owner, there.owner], `seed ${seed}`).toEqual([owner === names[0] ? hostA : hostB, null]);
  expect(siteEpochOf(here.epoch), `seed ${seed}`).toBe(siteEpoch);
  // The memory is what ran last: at a the image of then, at b the VMM that has brought it.
  expect([here.lastStarted, here.startedBy], `seed ${seed}`)
    .toEqual(owner === names[0] ? [epoch, vmm(1)] : [here.epoch, vmm(2)]);
  await Promise.all([a.close(), b.close()]);
  return owner;
}

test('one site has it in the end, whatever is lost on the way', { timeout: 60_000 }, async () => {
  const owners = new Set<SiteName>();
  for (let seed = 1; seed <= 60; seed += 1) owners.add(await play(seed));
  // Both ends come about, or this has shown nothing.
  expect([...owners].toSorted()).toEqual(['a', 'b']);
});

test('what is prepared for a VM that a third site has by now is given up, and nothing else', async () => {
  const group = new Group(new Random(1));
  group.trouble = 0;
  const [a, b] = await beginMove(group);
  await b.moves.sweep();
  expect([b.entry.phase, b.entry.target]).toEqual(['preparing', hostB]);
  group.now(0, { kind: 'offer', vm: of, epoch: 1, target: names[2]! });
  expect(group.now(2, { kind: 'take', vm: of, epoch: 2 }).accepted).toBe(true);
  await b.beginAnew();
  await b.moves.sweep();
  expect([b.entry.phase, b.entry.owner, b.core.migrationEnd(migration)]).toEqual(['owned', null, null]);
  expect(b.entry.cause).toContain('c has it under a newer epoch');
  // It may come from there.
  const anew = { kind: 'prepare', vm, migration: moveId('r2'), epoch: 0, target: hostB,
    postCopyAllowed: false, commitDelegated: true, siteEpoch: 3 } as const;
  await must(b.core.propose([anew], asHost(hostB)));
  await b.moves.sweep();
  expect(b.entry.phase).toBe('preparing');
  await Promise.all([a.close(), b.close()]);
});
