/** The rules of names, against BIND, Knot and a hook. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import type { SiteVm } from '../../../../contracts/identity.ts';
import { labZone, startNameServer, type NameServer } from '../../../../lab/dns/name-server.ts';
import { readClusterId } from '../../../../runners/control/cluster-id.ts';
import { DynamicUpdate } from '../../../../runners/control/dns/dynamic-update.ts';
import { entryOf } from '../../../cli/fake-world.ts';
import { dnsSite, namedSpec, nameOf, type DnsSite } from '../../../support/dns-site.ts';

const folder = mkdtempSync(join(tmpdir(), 'novacron-dns-'));
afterAll(() => rmSync(folder, { recursive: true }));
const failed = (code: string) => ({ state: 'failed', failure: { code } });
const current = { state: 'current', failure: null };

describe.each(['bind', 'knot'] as const)('%s', (product) => {
  let server: NameServer;
  let east: DnsSite;
  let west: DnsSite;
  const directory = join(folder, product);
  const lookUp = (label: string) => server.resolver().resolve4(nameOf(label)).catch(({ code }) => code);
  const serial = async () => (await server.resolver().resolveSoa(labZone)).serial;
  const tryName = (vm: string, label = vm) => west.step('tryNames', { vm, project: null, names: [nameOf(label)] });

  beforeAll(async () => {
    server = await startNameServer({ product, directory, records: [
      'manual A 192.0.2.200', 'alias CNAME ns', '*.wild A 192.0.2.201', '*.wild TXT "v=spf1 -all"',
      'child NS ns', 'moved DNAME other.test.', '*.cdn CNAME edge.other.test.',
      'offered A 192.0.2.202', 'offered TXT "mine"', '_novacron.offered TXT "novacron vm=offered"'] });
    [east, west] = [await dnsSite(directory), await dnsSite(directory)];
    await Promise.all([east.addZone(server, 'east'), west.addZone(server, 'west')]);
  });
  afterAll(() => Promise.all([server?.stop(), east?.api.close(), west?.api.close()]));

  it('refuses an update that was delayed until the VM had moved on', async () => {
    await east.createProtected(namedSpec('late', '192.0.2.1'));
    await east.update('late');
    await west.recover(namedSpec('late', '192.0.2.2'), 2);
    // The VM returns to the address that its name still has.
    const write = vi.spyOn(DynamicUpdate.prototype, 'write').mockImplementationOnce(async function (this: DynamicUpdate, change) {
      write.mockRestore();
      await east.recover(namedSpec('late', '192.0.2.1'), 3);
      await east.update('late');
      return this.write(change);
    });
    expect(await west.update('late')).toMatchObject({ state: 'elsewhere' });
    expect(await lookUp('late')).toEqual(['192.0.2.1']);
  });

  it('gives not even a free name to a site that has lost the VM', async () => {
    await east.createProtected(namedSpec('lost', '192.0.2.1'));
    await west.recover(namedSpec('lost', '192.0.2.2'), 2);
    expect(await east.update('lost')).toMatchObject({ state: 'waiting' });
    expect(await lookUp('lost')).toBe('ENOTFOUND');
  });

  it('follows a VM in a cloud through an adoption, which the last cluster cannot undo', async () => {
    const spec = namedSpec('far', '192.0.2.1');
    const cloud = { cloud: 'aws:eu-west-1', instance: 'i-1', instanceType: 'm5.large', run: null, guest: null };
    const seen = (privateAddress: string) => [{ vm: 'far', ...cloud, power: 'running', privateAddress, publicAddress: null }];
    await west.propose({ kind: 'cloud-adopt', vm: 'far', spec, cloud });
    expect((await west.step('updateNames')).inClouds).toMatchObject([{ vm: 'far', instance: 'i-1' }]);
    expect(await west.update('far', seen('10.0.0.1'))).toMatchObject(current);
    await east.propose({ kind: 'cloud-adopt', vm: 'far', spec, cloud });
    expect(await east.update('far', seen('10.0.0.2'))).toMatchObject(current);
    expect(await west.update('far', seen('10.0.0.1'))).toMatchObject(failed('dns/taken'));
    await east.propose({ kind: 'cloud-release', vm: 'far', epoch: 1 });
    expect(await east.update('far')).toMatchObject({ state: 'waiting' });
    expect(await lookUp('far')).toEqual(['10.0.0.2']);
  });

  it('leaves alone the names of other VMs, projects and clusters, and those made by hand', async () => {
    await east.api.admin('PUT /v1/projects/bank', { segments: ['lab'] });
    await east.createProtected(namedSpec('pay', '192.0.2.1', { project: 'bank' }));
    await east.api.addVm('twin', namedSpec('twin', '192.0.2.3'));
    await east.step('updateNames');
    const before = await serial();
    await west.recover(namedSpec('pay', '192.0.2.2', { project: 'shop' }), 2);
    await east.api.addVm('other', namedSpec('other', '192.0.2.2', { names: [nameOf('pay')] }));
    for (const vm of ['twin', 'manual', 'alias']) await west.api.addVm(vm, namedSpec(vm, '192.0.2.2'));
    for (const vm of ['pay', 'twin', 'manual', 'alias']) expect(await west.update(vm), vm).toMatchObject(failed('dns/taken'));
    expect(await east.update('other')).toMatchObject(failed('dns/taken'));
    for (const vm of ['pay', 'manual', 'alias']) await expect(tryName(vm)).rejects.toMatchObject({ type: 'dns/taken' });
    expect(await serial()).toBe(before);
  });

  it('takes an offered name and one under a wildcard, and removes only its own records', async () => {
    expect(await tryName('offered')).toEqual({ ttlMs: 300_000 });
    await east.api.addVm('offered', namedSpec('offered', '2001:db8:0:0::1', { names: [nameOf('offered'), nameOf('a.wild')] }));
    expect(await east.update('offered')).toMatchObject({ ...current, addresses: ['2001:db8::1'] });
    expect([await lookUp('offered'), await lookUp('a.wild')]).toEqual(['ENODATA', 'ENODATA']);
    const before = await serial();
    await Promise.all([east.update('offered'), tryName('offered'), tryName('free')]);
    expect(await serial()).toBe(before);
    await east.propose({ kind: 'desire', vm: 'offered', epoch: 1, desired: 'stopped' });
    await east.propose({ kind: 'delete', vm: 'offered', epoch: 1 });
    await east.step('updateNames');
    expect(await lookUp('a.wild')).toEqual(['192.0.2.201']);
    expect(await server.resolver().resolveTxt(nameOf('offered'))).toEqual([['mine']]);
    expect(await east.update('offered')).toBeUndefined();
  });

  it('refuses a name that a delegation or a DNAME hides, but none under a wildcard alias', async () => {
    for (const label of ['child', 'a.b.child', 'moved', 'a.moved']) {
      await expect.soft(tryName('db', label), label).rejects.toMatchObject({ type: 'dns/taken' });
    }
    expect(await tryName('db', 'a.cdn')).toEqual({ ttlMs: 30_000 });
    expect(await west.step('tryNames', { vm: 'db', project: null, names: [labZone] })).toEqual({ ttlMs: 30_000 });
  });

  it('keeps a name from a lost site that shares its id with its restored backup', async () => {
    const twin = await dnsSite(directory);
    onTestFinished(twin.api.close);
    const value = await readClusterId(east.ledger);
    await twin.propose({ kind: 'set-record', of: 'cluster-id', name: 'id', value, ifVersion: 0 });
    await twin.addZone(server, 'west');
    await east.createProtected(namedSpec('shared', '192.0.2.1'));
    await east.update('shared');
    await twin.recover(namedSpec('shared', '192.0.2.2'), 2);
    await twin.update('shared');
    expect(await east.update('shared')).toMatchObject({ state: 'waiting' });
    expect(await lookUp('shared')).toEqual(['192.0.2.2']);
  });

  it('reports missing rights, a wrong key, a closed port and a missing zone', async () => {
    expect(await west.step('tryZones')).toEqual([]);
    await west.addZone(server, 'narrow');
    await expect(tryName('free')).rejects.toMatchObject({ type: 'dns/refused' });
    await west.addZone(server, 'west', { secretKey: 'hmac-sha256:west:d3Jvbmc=' });
    expect(await west.step('tryZones')).toMatchObject([{ code: 'dns/refused', detail: expect.stringContaining('BADSIG') }]);
    await server.stop();
    expect(await west.step('tryZones')).toMatchObject([{ code: 'dns/unreachable' }]);
    await west.api.admin(`DELETE /v1/dns/zones/${labZone}`);
    await expect(tryName('free')).rejects.toMatchObject({ type: 'dns/unknown' });
    expect(west.sentToTemporal.at(-1)).toMatchObject({ kind: 'delete' });
  });
});

const hookProgram = `
const fs = require('fs'), file = process.argv[1], call = JSON.parse(fs.readFileSync(0, 'utf8'));
const zone = fs.existsSync(file) ? JSON.parse(fs.readFileSync(file, 'utf8')) : {};
const matched = (zone[call.ownerName]?.[0] ?? null) === call.ifOwner;
if (call.action === 'write' && matched) fs.writeFileSync(file, JSON.stringify({ [call.name]: call.addresses, [call.ownerName]: [call.owner] }));
console.log(JSON.stringify({ matched, texts: zone[call.ownerName] ?? [], addresses: zone[call.name] ?? [], ttlSeconds: 30 }));`;

it('follows a failover between sites through a hook, which must be configured and answer in form', async () => {
  const file = join(folder, 'zone.json');
  const hooks = { hosted: { command: [process.execPath, '-e', hookProgram, file], timeout: 60_000 }, mute: { command: ['/bin/true'], timeout: 60_000 } };
  const entry = { owner: 'east' };
  const sites: DnsSite[] = [];
  for (const [name, epoch] of [['east', 1], ['west', 2]] as const) {
    const site = await dnsSite(folder, hooks, { name, ask: async () => ({ verdict: { entry } }) } as never);
    onTestFinished(site.api.close);
    sites.push(site);
    entry.owner = name;
    await site.api.admin(`PUT /v1/dns/zones/${labZone}`, { hook: 'hosted' });
    // This ledger is in no group of sites, so it would refuse such an entry.
    vi.spyOn(site.ledger, 'readVm').mockResolvedValue(
      entryOf({ site: { vm: 'east/db' as SiteVm, epoch }, spec: namedSpec('db', `192.0.2.${epoch}`) }));
    expect(await site.update('db')).toMatchObject(current);
  }
  const east = sites[0]!;
  expect(await east.update('db')).toMatchObject({ state: 'elsewhere' });
  expect(JSON.parse(readFileSync(file, 'utf8'))[nameOf('db')]).toEqual(['192.0.2.2']);
  for (const [hook, code] of [['mute', 'hook/failed'], ['constructor', 'hook/unknown']] as const) {
    await east.api.admin(`PUT /v1/dns/zones/${labZone}`, { hook });
    expect(await east.update('db')).toMatchObject(failed(code));
  }
  expect(await east.api.admin(`PUT /v1/dns/zones/${labZone}`, { hook: '/bin/true' })).toMatchObject({ status: 400 });
});
