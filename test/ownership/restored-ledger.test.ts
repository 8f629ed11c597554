/** A ledger that has gone back learns from its hosts, over the real wire and from real files. */
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { migrationId, requestId, vmName } from '../../contracts/identity.ts';
import { keep, reconcile, type HeldCase } from '../../runners/ownership/restore/reconciliation.ts';
import { rolledBackEpochStep } from '../../runners/ownership/state.ts';
import { asHost, control, joinHost, spec } from '../support/ledger-fixtures.ts';
import { db, h1, h2, h3, old, restoreStage, sharedDisk, web } from './restore-stage.ts';

const unreachable = { code: 'ownership/unreachable' };

test.each(['unannounced', 'rolled-back', 'complete', 'empty'] as const)(
  'a migration, a creation and a deletion outlive a restore that is %s', async (way) => {
    const stage = await restoreStage();
    await stage.up(h1, h2);
    await stage.create(db, h1, { boot: { kind: 'disk', firmware: 'bios', cloudInitUserData: 'secret' } });
    await stage.create(old, h1);
    await stage.backUp();
    await stage.up(h3);
    const migration = await stage.migrate(db, h2);
    await stage.create(web, h3);
    await stage.remove(old);
    const before = stage.served.core.listVms();
    await stage.goBack(way);
    await stage.settled([h1, h2, h3]);
    expect(new Set(stage.served.core.listVms())).toEqual(new Set(JSON.parse(JSON.stringify(before))));
    expect(stage.served.core.migrationEnd(migration)).toBe('committed');
    expect((await stage.reconcile()).restore?.cause).toBe({ 'rolled-back': 'backup', empty: 'empty' }[way as string] ?? 'noticed');
    // The guests go on under their epochs, and a name that is used again gets a higher one.
    for (const host of [h1, h2]) await stage.byHost(host, joinHost(host));
    await stage.migrate(db, h1);
    expect((await stage.create(old, h1)).epoch).toBeGreaterThan(1);
    expect(await stage.problems()).toEqual([]);
  });

test('a restart of the ledger or of a runner is no restore', async () => {
  const stage = await restoreStage();
  await stage.up(h1, h2);
  await stage.create(db, h1);
  for (const target of [h2, h1]) {
    await stage.served.restart();
    await stage.migrate(db, target);
    await stage.down(target);
    await stage.up(target);
  }
  expect(await stage.reconcile()).toEqual({ restore: null, awaitedHosts: [], held: [] });
});

test('a ledger that has grown past the lost position is noticed all the same', async () => {
  const stage = await restoreStage();
  await stage.up(h1, h2);
  await stage.create(db, h1);
  await stage.backUp();
  await stage.migrate(db, h2);
  await stage.down(h1, h2);
  await stage.goBack('unannounced');
  for (let turn = 0; turn < 20; turn += 1) await stage.byControl({ kind: 'label-vm', vm: db, labels: { turn: `${turn}` } });
  await stage.up(h2, h1);
  await stage.settled([h1, h2]);
  expect(stage.entry(db)).toMatchObject({ owner: h2, epoch: 2 });
});

test('a second restore of the same backup is noticed too', async () => {
  const stage = await restoreStage();
  await stage.up(h1, h2);
  await stage.create(db, h1);
  await stage.backUp();
  for (const [target, epoch] of [[h2, 2], [h1, 3]] as const) {
    await stage.migrate(db, target);
    await stage.goBack('unannounced');
    await stage.settled([h1, h2]);
    expect(stage.entry(db)).toMatchObject({ owner: target, epoch });
  }
});

test('a migration that was open goes on from where its hosts were', async () => {
  const stage = await restoreStage();
  await stage.up(h1, h2);
  await stage.create(db, h1);
  await stage.backUp();
  const settle = await stage.switchOver(db, h2);
  await stage.goBack('unannounced');
  await stage.settled([h1, h2]);
  const { migration } = stage.entry(db)!;
  expect(stage.entry(db)).toMatchObject({ phase: 'unsettled', owner: h2, previous: h1, lastStarted: 2 });
  expect(await stage.ledgerOf(h1).propose([{ kind: 'revert', vm: db, migration: migration!, epoch: 2, reason: '' }]))
    .toMatchObject([{ accepted: false, reason: 'the target has started' }]);
  expect(stage.served.core.migrationEnd(await settle())).toBe('committed');
  expect(await stage.problems()).toEqual([]);
});

test('a failover to the target of a migration gives its source no lease after a restore', async () => {
  const stage = await restoreStage();
  await stage.up(h1, h2);
  await stage.create(db, h1, sharedDisk);
  await stage.backUp();
  const migration = migrationId(db, requestId('lost'));
  await stage.byControl({
    kind: 'prepare', vm: db, migration, epoch: 1, target: h2, postCopyAllowed: false, commitDelegated: true });
  await stage.ledgerOf(h1).readVm(db);
  await stage.down(h1);
  await stage.byControl({ kind: 'failover', vm: db, epoch: 1, to: h2, fenceProof: 'it is cut off' });
  await stage.boot(db);
  await stage.goBack('unannounced');
  await stage.up(h1);
  await stage.settled([h1, h2]);
  expect(stage.entry(db)).toMatchObject({ owner: h2, previous: h1, epoch: 2 });
  expect(await stage.ledgerOf(h1).propose([{ kind: 'renew', vm: db, epoch: 1, frozen: true }]))
    .toMatchObject([{ accepted: false, reason: 'its epoch did not begin with a commit' }]);
});

test('the source of an unstarted migration holds a VM that the ledger lacks', async () => {
  const stage = await restoreStage();
  await stage.up(h1, h2);
  await stage.create(db, h1);
  await stage.create(web, h1);
  await stage.migrate(web, h2);
  await stage.switchOver(db, h2, { starts: false });
  await stage.down(h2);
  await stage.goBack('empty');
  await stage.settled([h1], [db]);
  expect(await stage.ledgerOf(h1).readVm(web)).toBeNull();
  expect(stage.seenBy(h1).of(web)?.entry.phase, 'nobody has deleted it').toBe('owned');
  await expect(stage.served.as(asHost(h2)).readVm(web), 'a runner that cannot report').rejects.toMatchObject(unreachable);
});

test('a target that was given up keeps the disk that it wrote', async () => {
  const stage = await restoreStage();
  await stage.up(h1, h2);
  await stage.create(db, h1);
  await stage.backUp();
  await stage.switchOver(db, h2);
  await stage.down(h1, h2);
  for (const host of [h1, h2]) stage.halt(host, db);
  await stage.goBack('rolled-back');
  await stage.up(h1);
  await stage.reconcile({ without: [h2] });
  const { epoch, migration } = stage.entry(db)!;
  await stage.byControl({ kind: 'abort', vm: db, epoch, migration: migration!, reason: '' });
  await stage.boot(db);
  await stage.up(h2);
  expect(await stage.ledgerOf(h2).readVm(db)).toMatchObject({ owner: h1, epoch: 1 + rolledBackEpochStep });
  expect([h1, h2].map((host) => stage.seenBy(host).isOverruled(db))).toEqual([false, true]);
});

describe('while a host is silent', () => {
  async function silentTarget() {
    const stage = await restoreStage();
    await stage.up(h1, h2);
    await stage.create(db, h1);
    await stage.create(web, h1);
    await stage.backUp();
    await stage.migrate(db, h2);
    await stage.down(h2);
    await stage.goBack('unannounced');
    await stage.settled([h1], [db]);
    return stage;
  }

  test('its VMs are held from hosts and operators, across a restart, and the others are not', async () => {
    const stage = await silentTarget();
    await stage.served.restart();
    await stage.boot(web);
    await expect(stage.ledgerOf(h1).readVm(db)).rejects.toMatchObject(unreachable);
    await expect(stage.ledgerOf(h1).propose([{ kind: 'renew', vm: db, epoch: 1 }])).rejects.toMatchObject(unreachable);
    expect(await stage.served.as(control).propose([{ kind: 'desire', vm: db, epoch: 1, desired: 'stopped' }]))
      .toMatchObject([{ code: 'ownership/restoring' }]);
    expect(await stage.reconcile()).toMatchObject({ awaitedHosts: [h2], held: [{ vm: db, waitsFor: [h2], conflict: null }] });
    const watch = stage.ledgerOf(h1).watchVm(db, AbortSignal.timeout(15_000))[Symbol.asyncIterator]().next();
    await stage.up(h2);
    expect((await watch).value).toMatchObject({ owner: h2, epoch: 2 });
  });

  test('a runner that cannot report is told nothing, also after its host was given up', async () => {
    const stage = await silentTarget();
    const released = stage.served.as(asHost(h2));
    for (const without of [[], [h2]]) {
      await stage.reconcile({ without });
      expect(await released.propose([joinHost(h2)])).toMatchObject([{ accepted: true }]);
      await expect(released.readVm(web)).rejects.toMatchObject({ ...unreachable, detail: expect.stringContaining('0.3.0') });
    }
  });

  test('giving it up leaves it its VMs, which it finds running when it returns', async () => {
    const stage = await silentTarget();
    await expect(stage.reconcile({ without: [h3] })).rejects.toMatchObject({ detail: 'nothing waits for a host named h3' });
    expect((await stage.reconcile({ without: [h2] })).held).toEqual([]);
    expect(stage.entry(db)).toMatchObject({ owner: h2, epoch: 2 });
    await stage.up(h2);
    await stage.settled([h1, h2]);
    expect((await stage.boot(db)).epoch).toBe(3);
  });

  test('a failover from it skips the epochs that only it knew', async () => {
    const stage = await restoreStage();
    await stage.up(h1, h2, h3);
    await stage.create(db, h1, sharedDisk);
    await stage.backUp();
    await stage.boot(db);
    await stage.down(h1, h3);
    await stage.goBack('rolled-back');
    await stage.settled([h2], [db]);
    expect((await stage.reconcile({ without: [h1] })).held).toEqual([{ vm: db, waitsFor: [h3], conflict: null }]);
    await stage.up(h3);
    await stage.settled([h2, h3]);
    const { epoch } = await stage.byControl({ kind: 'failover', vm: db, epoch: 1, to: h2, fenceProof: 'off' });
    expect(epoch).toBe(1 + rolledBackEpochStep);
    await stage.boot(db);
    stage.halt(h1, db);
    await stage.up(h1);
    await stage.settled([h1, h2, h3]);
    expect(await stage.ledgerOf(h1).readVm(db)).toMatchObject({ owner: h2, epoch });
    expect(await stage.problems()).toEqual([]);
  });

  test('a host that the backup lacks takes its VM back, however late it reports', async () => {
    const stage = await restoreStage();
    await stage.up(h1, h2);
    await stage.create(db, h1);
    await stage.backUp();
    await stage.up(h3);
    await stage.migrate(db, h3);
    await stage.down(h1, h3);
    await stage.goBack('rolled-back');
    await stage.settled([h2], [db]);
    await stage.reconcile({ without: [h1] });
    expect(stage.entry(db)).toMatchObject({ owner: h1 });
    await stage.up(h3);
    await stage.settled([h2, h3]);
    expect(stage.entry(db)).toMatchObject({ owner: h3, epoch: 2 });
  });
});

describe('when two hosts claim a VM', () => {
  async function lostFailover() {
    const stage = await restoreStage();
    await stage.up(h1, h2);
    await stage.create(db, h1, sharedDisk);
    await stage.backUp();
    await stage.down(h1);
    stage.halt(h1, db);
    await stage.byControl({ kind: 'failover', vm: db, epoch: 1, to: h2, fenceProof: 'off' });
    await stage.boot(db);
    await stage.goBack('rolled-back');
    await stage.up(h1);
    await stage.settled([h1, h2], [db]);
    return stage;
  }

  test('an operator chooses, and the running copy keeps its epoch', async () => {
    const stage = await lostFailover();
    expect((await stage.reconcile()).held[0]?.conflict?.split('; ').sort())
      .toEqual(['h1 has it under epoch 1', 'h2 runs it under epoch 2']);
    await expect(stage.reconcile({ keep: [{ vm: web, host: h2 }] })).rejects.toMatchObject({ detail: 'web: it is not held' });
    await stage.reconcile({ keep: [{ vm: db, host: h2 }] });
    expect(await stage.ledgerOf(h1).readVm(db)).toMatchObject({ owner: h2, epoch: 2, desired: 'running' });
    await stage.down(h1);
    await stage.up(h1);
    expect([h1, h2].map((host) => stage.seenBy(host).isOverruled(db))).toEqual([true, false]);
  });

  test('no choice is taken while the other copy runs', async () => {
    const stage = await lostFailover();
    const keep = [{ vm: db, host: h1 }];
    for (const request of [{ keep }, { forget: [db] }]) {
      await expect(stage.reconcile(request)).rejects.toMatchObject({ detail: expect.stringContaining('h2 still runs it') });
    }
    stage.halt(h2, db);
    await expect.poll(() => stage.reconcile({ keep }).then(({ held }) => held), { timeout: 15_000 }).toEqual([]);
    expect(stage.entry(db)).toMatchObject({ owner: h1, epoch: 2 + rolledBackEpochStep, desired: 'stopped' });
  });

  test('a restart of the ledger does not decide for the host that comes first', async () => {
    const stage = await lostFailover();
    await stage.down(h2);
    stage.filesOf(h1).set(db, { ...stage.filesOf(h1).get(db)!, isRunning: true });
    await stage.served.restart();
    await stage.byHost(h1, joinHost(h1));
    expect((await stage.reconcile()).held).toEqual([{ vm: db, waitsFor: [h2], conflict: null }]);
  });

  test('a name that was used again before the host reported is held', async () => {
    const stage = await restoreStage();
    await stage.up(h1, h2);
    await stage.backUp();
    await stage.create(db, h2);
    await stage.down(h2);
    await stage.goBack('rolled-back');
    await stage.create(db, h1);
    await stage.up(h2);
    await stage.settled([h1, h2], [db]);
    await expect.poll(async () => (await stage.reconcile()).held[0]?.conflict).toContain('h2 runs it under epoch 1');
  });
});

test('hosts that stored no entries, as under release 0.2.0, are judged by their files', async () => {
  const stage = await restoreStage();
  await stage.up(h1, h2);
  await stage.create(db, h1);
  await stage.create(old, h1);
  await stage.backUp();
  await stage.migrate(db, h2);
  await stage.create(web, h2);
  await stage.remove(old);
  await stage.down(h1, h2);
  for (const host of [h1, h2]) await rm(join(stage.served.dir, host), { recursive: true });
  await stage.goBack('rolled-back');
  await stage.up(h1, h2);
  await stage.settled([h1, h2], [old]);
  expect(stage.entry(db)).toMatchObject({ owner: h2, diskHolder: h2, epoch: 2, startedBy: stage.filesOf(h2).get(db)?.incarnation });
  expect(stage.entry(web)).toMatchObject({ owner: h2, desired: 'running', spec: spec({ name: web }) });
  expect((await stage.reconcile()).held[0]?.conflict).toBe('h1 has no files of old, nor has any host that has reported');
  await stage.reconcile({ forget: [old] });
  expect(stage.entry(old)).toBeNull();
});

test('a position that the ledger did not sign holds nothing', async () => {
  const stage = await restoreStage();
  await stage.up(h1, h2);
  await stage.create(db, h1);
  await stage.create(web, h2);
  await stage.down(h2);
  const path = join(stage.served.dir, h2, 'web.json');
  const stored = JSON.parse(await readFile(path, 'utf8'));
  await writeFile(path, JSON.stringify({ ...stored, position: { ...stored.position, index: 1_000 } }));
  await stage.up(h2);
  expect(await stage.reconcile()).toEqual({ restore: null, awaitedHosts: [], held: [] });
  expect(await stage.ledgerOf(h2).readVm(web)).toMatchObject({ owner: h2 });
});

test('a host keeps no cloud-init data of a VM that has left or was deleted', async () => {
  const stage = await restoreStage();
  await stage.up(h1, h2);
  await stage.create(db, h1, { boot: { kind: 'disk', firmware: 'bios', cloudInitUserData: 'secret' } });
  const stored = (host: string) => readFile(join(stage.served.dir, host, 'db.json'), 'utf8');
  await stage.migrate(db, h2);
  expect([await stored(h1), await stored(h2)].map((text) => text.includes('secret'))).toEqual([false, true]);
  await stage.remove(db);
  expect(await stored(h2)).not.toContain('secret');
});

test('the cloud-init data of an encrypted VM comes from the backup', async () => {
  const stage = await restoreStage();
  const boot = { kind: 'disk', firmware: 'bios', cloudInitUserData: 'secret' } as const;
  await stage.up(h1);
  const backedUp = await stage.create(db, h1, { boot });
  const locked = { ...backedUp, epoch: 2, lastStarted: 2, spec: { ...backedUp.spec, encrypted: true as const, boot: { ...boot, cloudInitUserData: '' } } };
  const files = { ...stage.filesOf(h1).get(db)!, imageStamp: 2, spec: locked.spec };
  const held = { vm: db, stored: { entry: backedUp, position: { timeline: 0, index: 1 } }, reports: [{ host: h1, isLost: true, copy: { vm: db, files, seen: { entry: locked, position: { timeline: 0, index: 9 } } } }],
    forgottenHosts: [], hosts: () => [], standingOf: () => 'heard', nowMs: 0 } as unknown as HeldCase;
  for (const outcome of [reconcile(held), keep(held, h1)]) {
    expect(outcome).toMatchObject({ kind: 'release', entry: { epoch: 2, spec: { encrypted: true, boot } } });
  }
});

describe('a VM of which no host reports', () => {
  async function heldWith(fields: object, standing: ReturnType<HeldCase['standingOf']>): Promise<HeldCase> {
    const stage = await restoreStage();
    await stage.up(h1);
    const entry = { ...await stage.create(db, h1), ...fields };
    return { vm: db, stored: { entry, position: { timeline: 0, index: 1 } }, reports: [],
      forgottenHosts: [], hosts: () => [], standingOf: () => standing, nowMs: 0 };
  }

  test('is fenced without a wait if other sites may have taken it over', async () => {
    expect(reconcile(await heldWith({ site: { vm: 'a/db', epoch: 1 } }, 'awaited')))
      .toMatchObject({ kind: 'release', release: 'fenced' });
  });

  test('stays held if it was moving into a cloud, until an operator keeps its source', async () => {
    const held = await heldWith({ cloudMove: { from: h1, to: 'aws:us-east-1' } }, 'gone');
    expect(reconcile(held)).toEqual({ kind: 'conflict', reason: 'no host knows how its move from h1 to aws:us-east-1 ended' });
    expect(keep(held, h2)).toMatchObject({ kind: 'conflict' });
    expect(keep(held, h1)).toMatchObject({ kind: 'release', release: 'unconfirmed' });
  });
});

test('a report of more than one frame is taken whole', async () => {
  const stage = await restoreStage();
  await stage.up(h1);
  const names = Array.from({ length: 150 }, (_, at) => vmName(`vm-${at}`));
  await Promise.all(names.map((name) => stage.create(name, h1)));
  await stage.goBack('empty');
  await stage.settled([h1]);
  expect(stage.served.core.listVms()).toHaveLength(names.length);
});
