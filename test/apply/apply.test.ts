/** A real API server, ledger and repository. Temporal only records, so VMs are planned but not run. */
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { encryptSecrets } from '../../lib/repository/registry.ts';
import { defaultRetention } from '../../contracts/recovery/repository.ts';
import { localApi } from '../api/local-api.ts';
import { sender } from '../api/requests.ts';
import { hostOf, spec } from '../cli/fake-world.ts';
import { described, directoryRepository, openWriter, scratch } from '../repository/fixtures.ts';
import { fakeTemporal } from '../support/fake-temporal.ts';

async function site(settings = {}) {
  const api = await localApi(settings);
  onTestFinished(() => api.close());
  const [starts, running]: [any[], any[]] = [[], []];
  const temporal = Object.assign(fakeTemporal({ list: (query) => running.filter(({ type }) => query.includes(type)) }, starts), { schedule: { list: () => [], create: async () => undefined } });
  api.backend.temporal = async () => temporal;
  const post = (path: string) => async (documents: string[], more = {}, send = api.admin) =>
    (await send(`POST /v1/${path}`, { files: [{ path: 'a.yaml', text: documents.join('\n---\n') }], ...more })).body;
  return {
    ...api, starts, running, diff: post('diff'), apply: post('apply'),
    as: async (name: string, role: string) => sender(api.url, await api.token({ name, role })),
    exported: async (send = api.admin): Promise<string[]> => (await send('GET /v1/export')).body.files.map(({ text }: any) => text),
    propose: async (event: object, role: 'control' | 'operator' = 'control') =>
      expect(await api.ledger.as({ role, name: role }).propose([event as never])).toMatchObject([{ accepted: true }]),
  };
}

const states = ({ changes, detail }: any) => detail ?? changes.map(({ name, state }: any) => `${name} ${state}`).join(', ');
const vm = (name: string, more = '', disks = '{name: data, size: 1G}') => `{kind: VM, name: ${name}, memory: 1G, disks: [${disks}], ${more}}`;
const rules = (name: string) => `{kind: RuleSet, name: ${name}, allow: [tcp 80 from any]}`;
const shop = '{kind: Project, name: shop, quota: {memoryBytes: 8G}, ranges: [192.0.2.64/26], ruleSets: [web], templates: [small]}';
const template = (more = '') => `{kind: Template, name: small, memory: 1G, image: /a.qcow2, ${more}}`;
const settings = [shop, rules('web'), template(), '{kind: DnsZone, name: example.net, hook: hosted, ttl: 60s}', '{kind: IncidentSettings, name: cluster, mode: act}'];

it('applies nothing until all is valid, then in order, and exports what makes an equal cluster', async () => {
  const [a, b] = [await site(), await site()];
  const empty = await a.exported();
  expect(await a.apply([...settings, 'kind: VM'])).toMatchObject({ status: 400, detail: expect.stringMatching(/^a.yaml:11: name: missing/) });
  expect((await a.diff(settings)).state).toBe('planned');
  expect(await a.exported()).toEqual(empty);
  expect(states(await a.apply(settings))).toBe('web done, example.net done, small done, shop done, cluster done');
  expect(await a.apply(settings)).toMatchObject({ state: 'unchanged', changes: [], unchangedCount: 5 });
  await b.apply(await a.exported());
  expect(await b.exported()).toEqual(await a.exported());
  expect((await b.diff(settings)).changes).toEqual([]);
});

it('gives each step its own right and audit record, and goes on when repeated', async () => {
  const a = await site();
  const ci = await a.as('ci', 'operator');
  expect((await a.apply(settings.slice(0, 3), {}, ci)).changes).toMatchObject(
    [{ state: 'failed', code: 'api/forbidden' }, { state: 'failed' }, { state: 'blocked', reason: 'it needs Template/small' }]);
  expect((await a.apply(settings)).state).toBe('done');
  expect((await a.admin('GET /v1/audit?action=setRuleSet')).body.items).toMatchObject([
    { actor: 'certificate:ann', outcome: 'succeeded', detail: 'apply of RuleSet/web' }, { outcome: 'requested' }, { actor: 'token:ci', outcome: 'refused' }]);
  // Nor can an operator put a project into a set that an admin prunes, or lift a site's role.
  await a.apply(settings, { set: 'ci' }, ci);
  expect((await a.diff([rules('web')], { set: 'ci' })).changes).toEqual([]);
  expect((await a.apply(settings, { role: 'primary' }, ci)).status).toBe(403);
});

it('shows nothing of a project that a policy forbids', async () => {
  const policyPath = join(scratch(), 'policy.cedar');
  writeFileSync(policyPath, 'forbid (principal == User::"token:guest", action, resource == Project::"bank");');
  const a = await site({ policyPath });
  await a.admin('PUT /v1/projects/bank', {});
  await a.addVm('payroll', { project: 'bank', labels: { a: 'b' } });
  await a.apply(await a.exported(), { set: 'all' });
  await a.admin('PATCH /v1/vms/payroll/labels', { set: { a: 'c' } });
  const guest = await a.as('guest', 'admin');
  expect(JSON.stringify([await a.exported(guest), (await guest('GET /v1/drift')).body, await a.diff([rules('x')], { set: 'all' }, guest)])).not.toMatch(/bank|payroll/);
  expect((await a.diff([vm('payroll', 'vcpuCount: 9')], {}, guest)).changes).toMatchObject([{ state: 'blocked', differences: [] }]);
});

it('keeps secrets out of exports, diffs, records and the audit log', async () => {
  const [a, b] = [await site(), await site()];
  const secrets = (word: string) => [template(`boot: {cloudInitUserData: "password: ${word}"}`),
    `{kind: DnsZone, name: example.net, server: 127.0.0.1, secretKey: 'key k { algorithm hmac-sha256; secret "${word}"; };'}`];
  await a.addVm('db', { boot: { kind: 'kernel', kernel: '/k', initrd: null, commandLine: 'token=hunter22' } });
  const shown = [await a.apply(secrets('hunter22')), await a.diff(secrets('hunter33')), await a.exported(),
    (await a.admin('GET /v1/audit')).body, await (await a.backend.ledger()).readRecords({ of: 'applied' })];
  expect(JSON.stringify(shown)).not.toContain('hunter');
  expect(states(shown[1])).toBe('example.net planned, small planned');
  expect(await a.diff(secrets('hunter33'), {}, await a.as('eve', 'viewer')))
    .toMatchObject({ changes: [], warnings: Array(2).fill(expect.stringContaining('neither compared')) });
  expect(states(await a.apply((await a.exported()).map((text) => text.replace('30s', '40s').replace('vcpuCount: 1', 'vcpuCount: 2'))))).toBe('example.net done, small done');
  expect((await a.diff(secrets('hunter22'))).changes).toMatchObject([{ differences: [{ field: 'vcpuCount' }] }]);
  expect(states(await b.apply(await a.exported()))).toBe('example.net blocked, small blocked, db blocked');
});

it('does not give a hidden value to another item of a list', async () => {
  const a = await site();
  const checked = (...paths: string[]) => [template(`health: {checks: [${paths.map((path) => `{address: 192.0.2.1, http: {path: "${path}"}}`).join()}]}`)];
  await a.apply(checked('/live', '/ready?token=a'));
  expect([states(await a.diff(checked('/live', '/(hidden)'))), states(await a.diff(checked('/(hidden)')))]).toEqual(['', 'small blocked']);
});

it('names the author of each field that has drifted, and none for a change of the files', async () => {
  const a = await site();
  await a.addVm('db');
  const files = [rules('web'), vm('db', 'labels: {tier: db, team: a}')];
  await a.apply(files);
  const [bob, cy] = [await a.as('bob', 'admin'), await a.as('cy', 'operator')];
  await bob('PATCH /v1/vms/db/labels', { set: { tier: 'web' } });
  await cy('PATCH /v1/vms/db/labels', { remove: ['team'] });
  await bob('DELETE /v1/firewall/rule-sets/web');
  await cy('DELETE /v1/firewall/rule-sets/web');
  const authors = ({ changes }: any) => changes.flatMap(({ differences }: any) => differences.map(({ field, drift }: any) => `${field} ${drift?.actor}`));
  const drift = ['exists token:bob', 'labels.team token:cy', 'labels.tier token:bob'];
  expect(authors((await a.admin('GET /v1/drift')).body)).toEqual(drift);
  expect(authors(await a.diff(files.map((text) => text.replace('memory: 1G', 'memory: 2G'))))).toEqual([...drift, 'memory undefined']);
  await a.apply(files);
  await a.apply([rules('extra')], { untracked: true });
  expect((await a.admin('GET /v1/drift')).body).toEqual({ objectCount: 2, changes: [] });
});

it('prunes only on request, only its own set, and never a namesake', async () => {
  const a = await site();
  await a.addVm('db');
  await a.addVm('foreign');
  await a.apply([rules('other')], { set: 'two' });
  expect(states(await a.apply([rules('kept'), rules('old'), rules('other'), vm('db'), vm('foreign', 'failover: automatic')], { set: 'one' })))
    .toBe('kept done, old done, other blocked, foreign blocked');
  const [kept, pruning] = [[rules('kept')], { set: 'one', prune: true }];
  expect((await a.apply(kept, { set: 'one' })).changes).toMatchObject(
    [{ name: 'db', state: 'needs-prune', deletedDisks: ['data (1GiB)'] }, { name: 'old', state: 'needs-prune' }]);
  expect(states(await a.apply(kept, { prune: true }))).toMatch(/--set/);
  expect(states(await a.apply(['# empty'], pruning))).toMatch(/no document/);
  expect(states(await a.apply([], { ...pruning, files: [{ path: 'a', text: kept[0] }, { path: 'b', text: '# generated' }] }))).toMatch(/^b:1: it has no document/);
  expect(states(await a.apply([...kept, shop], pruning))).toBe('shop blocked, db blocked, old blocked');
  await a.propose({ kind: 'delete', vm: 'db', epoch: 1 });
  await a.addVm('db');
  expect(states(await a.diff(kept, pruning))).toBe('old planned');
  await a.apply([vm('db')]);
  expect(states(await a.apply(kept, pruning))).toBe('old done');
  expect((await a.admin('GET /v1/firewall')).body.ruleSets).toMatchObject([{ name: 'kept' }, { name: 'other' }]);
  expect(a.starts).toEqual([]);
});

it('compares what a document states, and asks before a restart or the loss of a disk', async () => {
  const a = await site();
  await a.addVm('db', { nics: spec.nics, disks: ['disk0', 'disk1'].map((name) => ({ ...spec.disks[0]!, name })) });
  await a.propose({ kind: 'desire', vm: 'db', epoch: 1, desired: 'running' });
  const planned = async (more: string, disks = '{size: 1024M}, {size: 1G}', terms = {}) => states(await a.diff([vm('db', more, disks)], terms));
  expect(await planned('host: h2, machineType: pc, nics: [{segment: lab}], labels: {}, screen: false, protection: none')).toBe('');
  expect(await planned('cpuLimit: 1.5', '{size: 2G}, {size: 1G}, {size: 1G}')).toBe('db planned');
  expect(await planned('vcpuCount: 4')).toBe('db needs-restart');
  expect(await planned('vcpuCount: 4', undefined, { restart: true })).toBe('db planned');
  expect(await planned('vcpuCount: 4, state: stopped')).toBe('db planned');
  expect(await planned('', '{name: disk1, size: 1G}', { restart: true })).toBe('db needs-prune');
  expect(await planned('', '{size: 1G}', { restart: true, prune: true, set: 'a' })).toBe('db blocked');
  expect(await planned('', '{size: 1M}, {size: 1G}')).toBe('db blocked');
});

it('neither creates nor starts a VM that may live elsewhere', async () => {
  const a = await site();
  const { repository, directory, access: { url, ...secrets } } = await directoryRepository();
  const away = vm('away', 'protection: {to: offsite}');
  expect(states(await a.apply([away]))).toBe('away blocked');
  await a.propose({ kind: 'add-repository', repository:
    { name: 'offsite', url, endpoint: null, region: null, retention: defaultRetention, secrets: encryptSecrets(secrets, null) } }, 'operator');
  for (const name of ['away', 'db']) await (await openWriter(repository, { vm: name })).commit(described());
  await a.addVm('db');
  await a.propose({ kind: 'protect', vm: 'db', epoch: 1, protection:
    { repository: 'offsite', id: 'db', branch: 'main', rpoMs: 5_000, fencing: 'manual', group: null, applicationConsistentEveryMs: null } });
  const files = [vm('away'), vm('db', 'state: running'), vm('unprotected')];
  expect(states(await a.diff(files))).toBe('away elsewhere, db planned, unprotected blocked');
  expect(states(await a.diff(files, { role: 'primary' }))).toBe('away elsewhere, db planned, unprotected planned');
  expect(states(await a.diff(files, { role: 'recovery' }))).toBe('away elsewhere, unprotected elsewhere');
  await a.apply([vm('db')], { set: 'one' });
  const pruned = async (document = vm('other')) => states(await a.diff([document], { set: 'one', prune: true }));
  expect([await pruned(), await pruned(away)]).toEqual(['other planned, db planned', 'away elsewhere, db blocked']);
  a.running.push({ type: 'handOverVms', workflowId: 'handover/shop' });
  expect(states(await a.apply(files))).toContain('db blocked');
  expect(await pruned()).toBe('other planned, db blocked');
  await repository.seal({ vm: 'db', branch: 'main', seal: { successor: 'recovered', epoch: 2 } });
  expect(states(await a.apply(files))).toBe('away elsewhere, db elsewhere, unprotected blocked');
  expect(await pruned()).toBe('other planned, db elsewhere');
  renameSync(directory, `${directory}-unmounted`);
  expect(states(await a.apply(files))).toBe('away blocked, db blocked, unprotected blocked');
  await a.apply(files, { role: 'recovery' });
  expect(states(await a.apply([vm('new'), ...['primary', 'recovery'].map((role) => rules(`${role}, onlyAt: ${role}`))]))).toBe('recovery done, new elsewhere');
  expect(a.starts).toEqual([]);
});

it('plans a VM for each edge host with the label, and waits for one that is absent', async () => {
  const a = await site();
  const ledger = await a.backend.ledger();
  const labels: Record<string, string> = { h1: 'shop', s2: 'shop', s3: 'depot', core: 'shop' };
  const listHosts = async () => Object.entries(labels).map(([name, kind]) => hostOf(name, {
    facts: { ...hostOf(name).facts, features: name === 'core' ? [] : ['edge'] }, settings: { 'label.kind': kind }, silentForMs: name === 'h1' ? 86_400_000 : 0 }));
  a.backend.ledger = async () => Object.assign(Object.create(ledger), { listHosts });
  const till = vm('till', 'forEachHost: kind=shop');
  expect((await a.diff([till])).changes).toMatchObject(['till-h1', 'till-s2'].map((name) => ({ name, state: 'planned', operations: ['createVm'] })));
  expect(states(await a.diff([till, vm('till-s2')]))).toMatch(/^a.yaml:3: name: .*also defined/);
  delete labels['s2'];
  for (const name of ['old', 'till-h1']) await a.addVm(name);
  await a.propose({ kind: 'defer', vm: 'till-h1', host: 'h1', command: 'create', desired: 'running' });
  expect(states(await a.apply([till, vm('old')], { set: 'shops' }))).toBe('till-h1 waiting');
  expect(states(await a.apply([till], { set: 'shops', prune: true }))).toBe('till-h1 waiting, old blocked');
  labels['s3'] = 'shop';
  expect((await a.admin('GET /v1/drift')).body.changes).toMatchObject([{ name: 'till-s3', action: 'create' }]);
});

it.each([
  ['http://127.0.0.1:1/a.iso', 'host/unknown'], ['http://127.0.0.1:99999/a.iso', 'input/invalid'],
])('refuses a download of %s to no host with %s', async (url, code) => {
  const image = { url, name: 'a.iso', checksum: 'a'.repeat(64) };
  const { body } = await (await site()).admin('POST /v1/hosts/nowhere/image-downloads', image);
  expect(body.code).toBe(code);
});
