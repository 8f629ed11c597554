/**
 * A site is lost with every process of it, under a guest that writes: the other site begins the VM
 * from its volume, and gives it back. Measured from the kill to the first answer of its service, and
 * by parts; seen from outside there is one VM all the time, and no acknowledged write is gone.
 */
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { migrationOutcome, startMigration, viewMigration } from '../../client/temporal/migration.ts';
import { siteEpochOf } from '../../contracts/epoch.ts';
import type { FailoverOutcome } from '../../contracts/host-failover.ts';
import { hostName, requestId, vmName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import { mib } from '../../contracts/units.ts';
import { OutsideClient } from '../../lab/client/outside-client.ts';
import { Beacons } from '../../lab/faults/beacons.ts';
import { labPorts } from '../../lab/ports.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { stageMsMax, until } from '../support/move-stage.ts';
import { siteA, siteB, TwoSites } from '../support/two-sites.ts';

const vm = vmName('kept');
const octet = 190;
const volume = { name: 'kept', sizeBytes: 128 * mib };

describeInLab('a site that is lost', () => {
  let sites: TwoSites;
  let watcher: OutsideClient;
  let beacons: Beacons;

  beforeAll(async () => {
    sites = await TwoSites.raise({ hostCount: 1, volumes: [{ ...volume, vm }] });
    await sites.makeGuest({ name: vm, octet, failover: 'automatic', volume });
    watcher = await clientOutside();
    beacons = new Beacons(() => watcher.probe());
  }, 2 * stageMsMax);
  afterAll(async () => {
    try {
      await beacons.end();
      await watcher.close();
    } finally {
      // Also where no guest came to be.
      await sites.lower();
    }
  }, stageMsMax);

  const clientOutside = (): Promise<OutsideClient> => OutsideClient.whenGuestAnswers({
    labId: sites.a.lab.id, namespace: sites.a.lab.plan.clientNamespace,
    address: `198.18.1.${octet}`, writeEveryMs: 10, echoEveryMs: 50,
  }, 60_000);

  /** A client of one boot that writes until something is done to its guest. */
  async function writingClient() {
    const client = await clientOutside();
    const { bootId } = await client.witness({ op: 'status' });
    await client.startWriting();
    await until('writes', async () =>
      ((await client.report()).ackedWrites > 20 ? true : null), 20_000);
    return { client, bootId };
  }

  /** Waits for another boot of it, and reads back what the one before has acknowledged. */
  async function untilBackAnew({ client, bootId }: Awaited<ReturnType<typeof writingClient>>) {
    await until('its service answers elsewhere', async () => {
      const status = await client.probe();
      return status !== null && status.bootId !== bootId ? true : null;
    }, 120_000);
    const read = await client.readBackAfterBoot();
    const answeredAtMs = Date.now();
    expect(read.lostWrites, 'acknowledged writes that are gone').toBe(0);
    expect(read.ackedWrites).toBeGreaterThan(20);
    await client.close();
    return answeredAtMs;
  }

  /** When the host at site b said so last. */
  function saidAtMs(msg: string): number {
    const log = readFileSync(sites.b.lab.logPath(`host-${sites.b.lab.host(1).name}`), 'utf8');
    const line = log.split('\n').findLast((one) => one.includes(`"msg":"${msg}"`)) ?? '{}';
    return Date.parse((JSON.parse(line) as { time: string }).time);
  }

  it('is followed by another one, and nothing of it is accepted when it is back', async () => {
    const writing = await writingClient();
    const lostAtMs = Date.now();
    const comeBack = await sites.loseA();
    const [answeredAtMs, outcome] = await Promise.all([
      untilBackAnew(writing),
      sites.ask(sites.b, 'site', 'failover', siteA) as Promise<unknown> as Promise<
        { readonly vms: FailoverOutcome['rows'] }>,
    ]);
    const [row] = outcome.vms;
    expect(row).toMatchObject({ vm, state: 'running', target: sites.b.lab.host(1).name });
    const begunAtMs = row!.startedAtMs!;
    const [decidedAtMs, runsAtMs] = [saidAtMs('vm created'), saidAtMs('the VM runs here')];
    console.info(JSON.stringify({
      totalMs: answeredAtMs - lostAtMs, detectMs: begunAtMs - lostAtMs,
      decideMs: decidedAtMs - begunAtMs, startMs: runsAtMs - decidedAtMs,
      serviceMs: answeredAtMs - runsAtMs,
    }));
    // How long a guest boots is not the product's matter.
    expect(runsAtMs - lostAtMs).toBeLessThan(timing.siteLapseMsMax + 10_000);
    const entry = await sites.b.entry(vm);
    expect(siteEpochOf(entry.epoch)).toBe(2);

    const { bootId } = (await watcher.awaitAnswer())!;
    await comeBack();
    await until('site a lets go of it', async () =>
      ((await sites.a.entry(vm)).owner === null ? true : null), 60_000);
    await sites.a.expectClean(sites.a.lab.host(1), vm, 60_000);
    expect((await watcher.awaitAnswer())?.bootId, 'it was not started twice').toBe(bootId);
    expect(await sites.b.entry(vm)).toMatchObject({ epoch: entry.epoch, lastStarted: entry.epoch });
  }, 400_000);

  it('gets its VM back', async () => {
    const writing = await writingClient();
    const beganAtMs = Date.now();
    await sites.ask(sites.b, 'site', 'failback', siteA);
    const offeredAtMs = Date.now();
    await sites.ask(sites.a, 'site', 'failover', siteB, '--offered');
    const answeredAtMs = await untilBackAnew(writing);
    console.info(JSON.stringify({
      offeredMs: offeredAtMs - beganAtMs, answeredMs: answeredAtMs - offeredAtMs }));
    expect(await sites.a.entry(vm)).toMatchObject({ owner: sites.a.lab.host(1).name });
    expect((await sites.b.entry(vm)).owner).toBeNull();
    await sites.b.expectClean(sites.b.lab.host(1), vm, 60_000);
  }, 400_000);

  it('ends an open migration with the news that the other site has the VM', async () => {
    const writing = await writingClient();
    const { name, migrationAddress } = sites.b.lab.host(1);
    const { migration } = await startMigration(sites.a.client, {
      version: 1, vm, target: hostName(name), request: requestId('overtaken'),
      far: { site: siteB, address: migrationAddress, port: labPorts.peer },
      policy: { ...defaultPolicy, bandwidthBytesPerSecond: mib },
    });
    await until('its memory is being copied', async () =>
      ((await viewMigration(sites.a.client, migration)).status.phase === 'copy-memory' ? true : null), 60_000);
    const comeBack = await sites.loseA();
    await Promise.all([untilBackAnew(writing), sites.ask(sites.b, 'site', 'failover', siteA)]);
    await comeBack();
    expect(await migrationOutcome(sites.a.client, migration))
      .toMatchObject({ kind: 'failed', failure: { code: 'vm/at-other-site' }, runsOn: null });
    await sites.a.expectClean(sites.a.lab.host(1), vm, 60_000);
    expect(await sites.b.entry(vm)).toMatchObject({ owner: name, phase: 'owned' });
  }, 400_000);

  it('was seen as one VM all the time', async () => {
    const { count, torn } = await beacons.end();
    expect(torn).toBeNull();
    expect(count).toBeGreaterThan(30);
  });
});
