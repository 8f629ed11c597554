/** The ledger's checks for projects. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { World } from '../../cli/context.ts';
import { runCommandLine } from '../../cli/program.ts';
import { LedgerState } from '../../runners/ownership/state.ts';
import { spec } from '../cli/fake-world.ts';
import { localApi } from './local-api.ts';
import type { LocalApi } from './local-api.ts';

let api: LocalApi;
beforeAll(async () => { api = await localApi(); });
afterAll(() => api.close());

it('keeps a quota against parallel creations, and in a checkpoint', async () => {
  await api.admin('PUT /v1/projects/shop', { quota: { vcpuCount: 5 } });
  const verdicts =
    await Promise.all(['a', 'b', 'c'].map((name) => api.addVm(name, { project: 'shop' })));
  expect(verdicts).toMatchObject([{ accepted: true }, { accepted: true },
    { code: 'project/refused', reason: 'c in shop: vcpuCount would be 6, above the quota of 5' }]);
  expect((await api.admin('GET /v1/projects')).body.items)
    .toMatchObject([{ name: 'shop', usage: { vmCount: 2, vcpuCount: 4 } }]);
  const { state } = api.ledger.core;
  expect(LedgerState.restore(state.store(), 0).projects).toEqual(state.projects);
  expect((await api.admin('DELETE /v1/projects/shop')).body.detail).toMatch(/still has the VM a/);
});

it('refuses unknown projects, other segments and other hosts', async () => {
  const project = 'blog';
  expect(await api.addVm('d', { project })).toMatchObject({ code: 'project/unknown' });
  await api.admin('PUT /v1/projects/blog', { hosts: 'pool=blog' });
  expect(await api.addVm('d', { project, nics: spec.nics }))
    .toMatchObject({ reason: expect.stringContaining('segment lab is not allowed') });
  expect(await api.addVm('d', { project }))
    .toMatchObject({ reason: expect.stringContaining('needs the rule "on pool=blog"') });
  expect(await api.addVm('d', { project, placement: { rules: ['on pool=blog'] } }))
    .toMatchObject({ code: 'preflight/rule' });
});

it('revokes the tokens of a deleted project', async () => {
  await api.admin('PUT /v1/projects/old', {});
  await api.token({ role: 'viewer', project: 'old' });
  expect((await api.admin('DELETE /v1/projects/old')).body).toEqual({ changed: true });
  expect((await api.admin('GET /v1/tokens')).body.items).toEqual([]);
});

it('takes no path from a member, and no template that is not the project\'s', async () => {
  await api.admin('PUT /v1/templates/small', { spec: { memory: '1G', image: '/images/a.qcow2' } });
  const create = async (more: object) =>
    (await api.admin('POST /v1/projects/shop/vms', { name: 'e', template: 'small', ...more })).body;
  expect(await create({ image: '/images/b.qcow2' })).toMatchObject({ status: 400 });
  expect(await create({})).toMatchObject({ code: 'project/refused' });
});

it('keeps the settings that `project set` leaves out, and refuses likely mistakes', async () => {
  Object.assign(await api.backend.config(), { api: { url: api.url } });
  const sink = { write: () => undefined, columns: null };
  const run = (line: string) => runCommandLine({ argv: line.split(' '), world: {
    stdout: sink, stderr: sink, commandName: 'novacron',
    openBackend: () => ({ ...api.backend, close: async () => undefined }),
  } as unknown as World });
  expect(await run('project set lab --vms 1 --vcpus 4 --memory 1G --hosts pool=lab --templates small --encryption required')).toBe(0);
  expect(await run('project set lab --vms 2 --vcpus none')).toBe(0);
  for (const line of ['project set lab --memory 64', 'project set lab --encryption yes', 'template delete small', 'token create a --valid 30', 'token create a --valid 0s']) {
    expect(await run(line), line).toBe(2);
  }
  expect(api.ledger.core.state.projects.get('lab')).toEqual({
    name: 'lab', quota: { vmCount: 2, memoryBytes: 2 ** 30 }, hosts: 'pool=lab', segments: [], templates: ['small'], encrypted: true });
  expect((await api.admin('GET /v1/events?limit=1')).body.items[0].input).toEqual({ project: 'lab' });
  await api.admin('PUT /v1/projects/lab', { quota: { vmCount: 3 } });
  expect(api.ledger.core.state.projects.get('lab')).toMatchObject({ quota: { vmCount: 3 }, encrypted: true });
  expect(await run('project set lab --encryption none')).toBe(0);
  expect(api.ledger.core.state.projects.get('lab')).not.toHaveProperty('encrypted');
});
