/**
 * A running guest moves from one site to another: memory, counter, connections and acknowledged
 * writes stay, and seen from outside there is one VM all the time, whoever is killed around the
 * commit.
 */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { setTimeout as sleep } from 'node:timers/promises';
import { siteEpochOf } from '../../contracts/epoch.ts';
import type { FaultPoint } from '../../contracts/fault-points.ts';
import { hostName, requestId, vmName } from '../../contracts/identity.ts';
import type { SiteName } from '../../contracts/identity.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import { mib } from '../../contracts/units.ts';
import { meetGuest } from '../../lab/bench/measure.ts';
import { faultSocketOf, credentialsOf } from '../../lab/compose.ts';
import { Beacons } from '../../lab/faults/beacons.ts';
import type { LabHost } from '../../lab/network/plan.ts';
import { labPorts } from '../../lab/ports.ts';
import { armFaultPoint } from '../../client/fault-points-client.ts';
import { migrationOutcome, startMigration } from '../../client/temporal/migration.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { lightLoad, StageGuest, stageMsMax, until } from '../support/move-stage.ts';
import type { MoveStage } from '../support/move-stage.ts';
import { siteA, siteB, TwoSites } from '../support/two-sites.ts';

const vm = vmName('roamer');
const octet = 191;
const volume = { name: vm, sizeBytes: 128 * mib };

describeInLab('a live move to another site', () => {
  let sites: TwoSites;
  let guest: StageGuest;
  let beacons: Beacons;

  beforeAll(async () => {
    sites = await TwoSites.raise({ hostCount: 1, volumes: [{ ...volume, vm }] });
    await sites.makeGuest({ name: vm, octet, failover: 'automatic', volume }, { isLate: true });
    const address = `198.18.1.${octet}`;
    const outside = await meetGuest(sites.a.lab, address);
    guest = new StageGuest({ stage: sites.a, vm, address, outside });
    beacons = new Beacons(() => outside.probe());
  }, 2 * stageMsMax);
  afterAll(async () => {
    try {
      await beacons.end();
      await guest.outside.close();
    } finally {
      // Also where no guest came to be.
      await sites.lower();
    }
  }, stageMsMax);

  const move = async (from: MoveStage, site: string, to: MoveStage) => {
    const host = to.lab.host(1);
    const outcome = await sites.ask(from, 'migrate', vm, '--to', `${site}/${host.name}`,
      '--at', `${host.migrationAddress}:${labPorts.peer}`, '--watch');
    const { totalMs, downtimeMs, downtimePartsMs } = outcome;
    console.info(JSON.stringify({ totalMs, downtimeMs, downtimePartsMs }));
  };

  it('takes all of it there', async () => {
    const before = await guest.begin(lightLoad);
    await move(sites.a, siteB, sites.b);
    await guest.expectWhole(before);
    const entry = await sites.b.untilOwned(vm, 60_000);
    expect(entry.owner).toBe(sites.b.lab.host(1).name);
    expect(siteEpochOf(entry.epoch)).toBe(2);
    expect((await sites.a.entry(vm)).owner).toBeNull();
    await sites.a.expectClean(sites.a.lab.host(1), vm, 30_000);
  }, 240_000);

  it('and back', async () => {
    const before = await guest.begin(lightLoad);
    await move(sites.b, siteA, sites.a);
    await guest.expectWhole(before);
    expect((await sites.a.untilOwned(vm, 60_000)).owner).toBe(sites.a.lab.host(1).name);
    expect((await sites.b.entry(vm)).owner).toBeNull();
    await sites.b.expectClean(sites.b.lab.host(1), vm, 30_000);
  }, 240_000);

  /** Who is killed where, and what is left to go on from there. */
  const kills: readonly (readonly [string, 'source' | 'target', FaultPoint, (from: Place, to: Place) => Promise<void>])[] = [
    ['the runner of the source, once it has signed', 'source', 'source/quiesced/after',
      (from) => from.stage.killAndRestart(`host-${from.host.name}`)],
    ['the runner of the source, as the target asks', 'target', 'target/commit/before',
      (from) => from.stage.killAndRestart(`host-${from.host.name}`)],
    ['the runner of the target, before it asks', 'target', 'target/commit/before',
      (_, to) => to.stage.killAndRestart(`host-${to.host.name}`)],
    ['the runner of the target, once it has asked', 'target', 'target/commit/after',
      (_, to) => to.stage.killAndRestart(`host-${to.host.name}`)],
    ['the ledger of the target, once it was asked', 'target', 'target/commit/after',
      (_, to) => to.stage.killAndRestart('ledger')],
    ['the voice of the source, before it signs', 'source', 'source/quiesced/before',
      (from) => loseVoice(from.site)],
    ['the voice of the target, before it asks', 'target', 'target/commit/before',
      (_, to) => loseVoice(to.site)],
  ];

  interface Place { readonly site: SiteName; readonly stage: MoveStage; readonly host: LabHost }
  const places = (): readonly [Place, Place] => [
    { site: siteA, stage: sites.a, host: sites.a.lab.host(1) },
    { site: siteB, stage: sites.b, host: sites.b.lab.host(1) },
  ];
  /** Its machine is back after some seconds; the others wait for nobody meanwhile. */
  async function loseVoice(site: SiteName): Promise<void> {
    await sites.voices.kill(site);
    setTimeout(() => void sites.voices.start(site), 3_000);
  }
  /** Exactly one site has it, with a host that runs it. */
  const untilOneHasIt = (): Promise<Place> => until('one site has it', async () => {
    const all = places();
    const entries = await Promise.all(all.map(({ stage }) => stage.entry(vm)));
    const [index, ...more] = entries.flatMap(({ owner }, at) => (owner === null ? [] : [at]));
    const entry = entries[index ?? 0]!;
    const isThere = more.length === 0 && index !== undefined && entry.phase === 'owned'
      && entry.lastStarted === entry.epoch;
    return isThere ? all[index]! : null;
  }, 90_000);

  it.each(kills)('outlives %s', async (_, side, point, kill) => {
    const from = await untilOneHasIt();
    const to = places().find(({ site }) => site !== from.site)!;
    const before = await guest.begin(lightLoad);
    const held = side === 'source' ? from : to;
    const { material, revoked } = credentialsOf(held.stage.lab, { role: 'lab', name: 'faults' });
    const armed = await armFaultPoint({
      socketPath: faultSocketOf(held.stage.lab, `host-${held.host.name}`), point, vm, material, revoked });
    const { migration } = await startMigration(from.stage.client, {
      version: 1, vm, target: hostName(to.host.name), request: requestId(`from-${from.site}-${Date.now()}`),
      far: { site: to.site, address: to.host.migrationAddress, port: labPorts.peer },
      policy: { ...defaultPolicy, deadlineMs: 120_000 },
    });
    expect(await armed.reached).toBe(true);
    const killedAtMs = performance.now();
    await Promise.all([kill(from, to), sleep(200).then(() => armed.release())]);
    const outcome = await migrationOutcome(from.stage.client, migration);
    const now = await untilOneHasIt();
    console.info(JSON.stringify({
      afterMs: Math.round(performance.now() - killedAtMs), outcome: outcome.kind, at: now.site,
      from: from.site, ...(outcome.kind === 'failed' ? { failure: outcome.failure } : {}) }));
    await guest.expectWhole(before);
  }, 300_000);

  it('was seen as one VM all the time', async () => {
    expect((await beacons.end()).torn).toBeNull();
  });
});
