/** The kind `Pool` of `export`, `diff` and `apply`. */
import { expect, it } from 'vitest';
import { poolSite, templateOf } from './pool-site.ts';

const template = (image: string) => ({ kind: 'Template', name: 'web', ...templateOf(image) });
const pool = { kind: 'Pool', name: 'web', template: 'web', min: 2, max: 9, cpu: '60%', drain: '60s', addresses: '192.0.2.11-192.0.2.29/24' };
const filesOf = (...documents: object[]) => ({ set: 'site', files: [{ path: 'a.yaml', text: documents.map((one) => JSON.stringify(one)).join('\n---\n') }] });

it('makes a pool whose size is no drift, whose members are no documents, and which updates and ends only when told', async () => {
  const { ok, call, run, world, vms } = await poolSite();
  const site = filesOf(pool, template('v1'));
  expect((await call('POST /v1/apply', filesOf({ ...pool, min: 10 }))).body.detail).toMatch(/^a.yaml:1: min: .*above max/);
  expect(await ok('POST /v1/apply', site)).toMatchObject({ state: 'done' });
  world.load = 240;
  expect(await run(6)).toMatchObject({ servingCount: 4 });
  expect(await ok('POST /v1/apply', { ...site, prune: true })).toMatchObject({ state: 'unchanged' });
  const { files, warnings } = await ok('GET /v1/export');
  expect(JSON.stringify(files)).toContain('kind: Pool');
  expect(JSON.stringify([files, warnings])).not.toContain('web-1');
  expect((await ok('POST /v1/diff', { files })).changes).toEqual([]);

  await ok('PATCH /v1/pools/web', { max: 8 });
  expect((await ok('POST /v1/apply', filesOf(pool, template('v2')))).changes).toMatchObject([
    { kind: 'Template', state: 'needs-restart' }, { state: 'done', differences: [{ field: 'max' }] }]);
  expect((await ok('POST /v1/apply', filesOf(template('v1')))).changes).toMatchObject([{ kind: 'Pool', state: 'needs-prune' }]);
  expect(await ok('POST /v1/apply', { ...filesOf({ kind: 'RuleSet', name: 'none', allow: [] }), prune: true })).toMatchObject({ state: 'done' });
  await run(4);
  expect(await vms()).toEqual([]);
});

it('makes no pool at a recovery site', async () => {
  const { ok } = await poolSite();
  expect((await ok('POST /v1/apply', { ...filesOf(pool), role: 'recovery' })).changes).toMatchObject([{ state: 'elsewhere' }]);
  expect((await ok('GET /v1/pools')).items).toEqual([]);
});
