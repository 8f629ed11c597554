/** Proposals: who may make and approve one, and that it runs once. test/long/assistants.test.ts has those with a workflow. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { LedgerView } from '../../client/backend.ts';
import { writeRecord } from '../../client/ledger/records.ts';
import { proposalLimits } from '../../contracts/api/proposals.ts';
import { CodedError } from '../../contracts/failures.ts';
import { vmName } from '../../contracts/identity.ts';
import { hostA } from '../support/ledger-fixtures.ts';
import { apiCluster } from './api-cluster.ts';
import { localApi } from './local-api.ts';
import { assistantOf } from './mcp-client.ts';
import { sender, type Send } from './requests.ts';

const settings = { mcp: { mode: 'propose' } };
const approve = (send: Send, { id }: { id: string }) => send(`POST /v1/proposals/${id}/approve`);

async function oneServer(policy = '') {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-policy-'));
  writeFileSync(join(folder, 'policy.cedar'), policy);
  const api = await localApi({ ...settings, policyPath: join(folder, 'policy.cedar') });
  onTestFinished(() => api.close().then(() => rmSync(folder, { recursive: true })));
  const as = async (name: string, role: string, project?: string) => sender(api.url, await api.token({ name, role, project }));
  return {
    ...api, as, assistant: assistantOf(await as('assistant', 'viewer')), ann: await as('ann', 'operator'),
    isCordoned: async () => (await api.admin('GET /v1/hosts/h1')).body.cordoned,
  };
}

it('changes nothing until an identity with the right approves, and audits both', async () => {
  const { assistant, ann, as, admin, isCordoned, url } = await oneServer();
  const made = await assistant.propose('cordon_host', { host: 'h1', reason: 'a disk\u202e fails\napproved by ann' });
  expect(made).toMatchObject({
    state: 'pending', title: 'Cordon h1', operation: 'cordonHost', input: { host: 'h1' }, reason: 'a disk fails approved by ann',
    plan: ['h1 takes no new VMs until it is uncordoned'], approveAt: `${url}/#/proposals/${made.id}`,
  });
  expect((await assistant.propose('cordon_host', { host: 'h1' })).id).toBe(made.id);
  expect((await approve(await as('vic', 'viewer'), made)).status).toBe(403);
  expect(await isCordoned()).toBe(false);
  expect((await approve(ann, made)).body).toMatchObject({ state: 'started', outcome: 'succeeded', decidedBy: 'token:ann' });
  expect(await isCordoned()).toBe(true);
  await admin('POST /v1/hosts/h1/uncordon');
  expect([(await approve(ann, made)).status, (await approve(admin, made)).body.code, await isCordoned()]).toEqual([200, 'proposal/closed', false]);
  const records = async (action: string) => (await admin(`GET /v1/audit?action=${action}`)).body.items;
  expect(await records('proposeChange')).toMatchObject(['succeeded', 'requested'].map((outcome) =>
    ({ outcome, actor: 'token:assistant', input: { proposal: made.id, operation: 'cordonHost', host: 'h1' } })));
  expect(await records('cordonHost')).toMatchObject(['succeeded', 'requested'].map((outcome) =>
    ({ outcome, actor: 'token:ann', detail: `proposal ${made.id} of token:assistant` })));
});

it('lets no proposer approve, not even an admin with a token of its own making', async () => {
  const { as, url, isCordoned } = await oneServer();
  const root = await as('root', 'admin');
  const made = await assistantOf(root).propose('cordon_host', { host: 'h1' });
  const second = sender(url, (await root('POST /v1/tokens', { name: 'second', role: 'admin' })).body.secret);
  for (const send of [root, second]) expect((await approve(send, made)).body.detail).toMatch(/another identity must approve/);
  expect(await isCordoned()).toBe(false);
});

it('applies the policies of the operation to the proposer and to the approver', async () => {
  const { assistant, ann, as } = await oneServer(`
    forbid (principal == User::"token:ann", action == Action::"cordonHost", resource);
    forbid (principal, action == Action::"uncordonHost", resource);
    forbid (principal == User::"token:vic", action == Action::"proposeChange", resource);`);
  expect((await assistant.propose('uncordon_host', { host: 'h1' })).failure.code).toBe('api/forbidden');
  expect((await assistantOf(await as('vic', 'viewer')).propose('cordon_host', { host: 'h1' })).failure.code).toBe('api/forbidden');
  const made = await assistant.propose('cordon_host', { host: 'h1' });
  expect((await approve(ann, made)).body.detail).toMatch(/may not cordonHost: a policy forbids it/);
  expect((await approve(await as('bob', 'operator'), made)).body.state).toBe('started');
});

it('keeps a member to its project', async () => {
  const { assistant, as, admin, addVm } = await oneServer();
  for (const project of ['shop', 'bank']) await admin(`PUT /v1/projects/${project}`, {}).then(() => addVm(`${project}-db`, { project }));
  const [member, boss] = [assistantOf(await as('helper', 'viewer', 'shop')), await as('boss', 'operator', 'shop')];
  for (const [tool, input] of [['stop_vm', { vm: 'bank-db' }], ['drain_host', { host: 'h1' }]] as const) {
    expect((await member.propose(tool, input)).failure.code).toBe('api/forbidden');
    expect((await approve(boss, await assistant.propose(tool, input))).status).toBe(403);
  }
  const own = await member.propose('stop_vm', { vm: 'shop-db' });
  expect((await boss('GET /v1/proposals')).body.items).toMatchObject([{ id: own.id, project: 'shop' }]);
  expect((await boss(`POST /v1/proposals/${own.id}/reject`)).body.state).toBe('rejected');
  expect((await approve(boss, own)).body).toMatchObject({ code: 'proposal/closed', detail: `token:boss has rejected ${own.id}` });
});

it('hides the proposals of a deleted project from a later one of its name', async () => {
  const { assistant, as, admin, addVm, ledger } = await oneServer();
  await admin('PUT /v1/projects/shop', {}).then(() => addVm('db', { project: 'shop' }));
  const { id } = await assistant.propose('stop_vm', { vm: 'db' });
  const control = ledger.as({ role: 'control', name: 'control' });
  await control.propose([{ kind: 'delete', vm: vmName('db'), epoch: (await control.readVm(vmName('db')))!.epoch }]);
  await admin('DELETE /v1/projects/shop').then(() => admin('PUT /v1/projects/shop', {}));
  const member = await as('boss', 'operator', 'shop');
  expect([(await member('GET /v1/proposals')).body.items, (await member(`GET /v1/proposals/${id}`)).status]).toEqual([[], 403]);
  expect((await admin(`GET /v1/proposals/${id}`)).body.title).toBe('Stop db');
});

it('refuses input that could not run, or that is not on offer', async () => {
  const { assistant, addVm } = await oneServer();
  await addVm('db');
  const codeOf = async (tool: string, input: object) => (await assistant.propose(tool, input)).failure?.code;
  expect([await codeOf('drain_host', { host: 'h9' }), await codeOf('migrate_vm', { vm: 'db', to: 'h9' }), await codeOf('stop_vm', { vm: 'x' })])
    .toEqual(['host/unknown', 'host/unknown', 'vm/unknown']);
  for (const input of [{ bandwidth: 'fast' }, { acceptLoss: true }, { to: 'aws:eu-west-1' }, { reason: '' }]) {
    expect(await codeOf('migrate_vm', { vm: 'db', ...input })).toBe('input/invalid');
  }
});

it('expires, and is outdated once its VMs are others', async () => {
  const { assistant, ann, addVm, ledger, clock } = await oneServer();
  await addVm('db');
  const [drain, stop] = [await assistant.propose('drain_host', { host: 'h1' }), await assistant.propose('stop_vm', { vm: 'db' })];
  const control = ledger.as({ role: 'control', name: 'control' });
  await control.propose([{ kind: 'delete', vm: vmName('db'), epoch: (await control.readVm(vmName('db')))!.epoch }]);
  await addVm('db');
  for (const one of [drain, stop]) expect((await approve(ann, one)).body.code).toBe('proposal/outdated');
  const late = await assistant.propose('cordon_host', { host: 'h1' });
  clock.aheadMs = 600_000;
  expect((await approve(ann, late)).body).toMatchObject({ code: 'proposal/closed', detail: expect.stringContaining('expired') });
  expect((await assistant.call('get_proposal', { proposal: late.id })).state).toBe('expired');
});

it('limits the pending proposals of one identity, and forgets the oldest of all', async () => {
  const { assistant, admin, backend } = await oneServer();
  for (let at = 0; at < proposalLimits.keptCountMax; at += 1) {
    const id = String(at).padStart(12, '0');
    const value = { id, state: 'pending', title: 'old', proposedBy: 'token:assistant', proposedAtMs: at, expiresAtMs: at, input: {} };
    await writeRecord(await backend.ledger(), { of: 'proposal', name: id, value, ifVersion: 0 });
  }
  const all = await Promise.all(Array.from({ length: 14 }, (_, at) => assistant.propose('drain_host', { host: 'h1', bandwidth: `${at + 1}MB` })));
  expect(all.flatMap(({ failure }) => failure?.code ?? [])).toEqual(Array(4).fill('proposal/too-many'));
  const { items } = (await admin('GET /v1/proposals?limit=1000')).body;
  expect([items.length, items.at(-1).proposedAtMs]).toEqual([proposalLimits.keptCountMax, 10]);
});

describe('with several servers', () => {
  async function proposed() {
    const cluster = await apiCluster();
    const seen = { cordonCount: 0, isCut: false };
    const through = (ledger: LedgerView): LedgerView => Object.assign(Object.create(ledger), {
      readRecords: ledger.readRecords.bind(ledger), listHosts: ledger.listHosts.bind(ledger),
      propose: (events: Parameters<LedgerView['propose']>[0]) => {
        if (events[0]?.kind !== 'cordon-host') return ledger.propose(events);
        if (seen.isCut) throw new CodedError('ownership/unreachable', 'the link is cut');
        seen.cordonCount += 1;
        return ledger.propose(events);
      },
    });
    const start = (name: string) => cluster.start(name, { settings, through });
    const [one, two] = [await start('one'), await start('two')];
    const made = await assistantOf(one.as(await one.token('assistant'))).propose('cordon_host', { host: hostA });
    return { start, one, two, seen, made, ann: await one.token('ann'), bob: await one.token('bob') };
  }

  it('runs once when two identities approve on both at the same time', async () => {
    const { one, two, seen, made, ann, bob } = await proposed();
    const answers = await Promise.all([ann, bob].flatMap((secret) => [one, two, one].map(({ as }) => approve(as(secret), made))));
    expect(answers.map(({ status }) => status).join()).toMatch(/^(200,200,200,409,409,409|409,409,409,200,200,200)$/);
    expect(seen.cordonCount).toBe(1);
  });

  it('lets the approver finish after a restart what an outage has cut off', async () => {
    const { start, one, two, seen, made, ann, bob } = await proposed();
    seen.isCut = true;
    expect((await approve(one.as(ann), made)).status).toBe(503);
    await one.stop();
    seen.isCut = false;
    expect((await two.admin(`GET /v1/proposals/${made.id}`)).body.state).toBe('approved');
    expect((await approve(two.as(bob), made)).body.code).toBe('proposal/closed');
    expect((await approve((await start('one')).as(ann), made)).body.state).toBe('started');
    expect([(await approve(two.as(ann), made)).status, seen.cordonCount]).toEqual([200, 1]);
  });
});
