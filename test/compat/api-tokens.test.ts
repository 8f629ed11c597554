/**
 * The tokens, templates, handled alerts and idempotency keys of release 0.2.0 move into the ledger.
 * released-0.2.0-tokens.tar.gz has its API server's directory, and what that server answered. The
 * secrets and the signing key in it were made for that run.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import type { LedgerView } from '../../client/backend.ts';
import { CodedError } from '../../contracts/failures.ts';
import { apiCluster } from '../api/api-cluster.ts';

const folder = mkdtempSync(join(tmpdir(), 'novacron-released-'));
execFileSync('tar', ['-xzf', join(import.meta.dirname, 'released-0.2.0-tokens.tar.gz'), '-C', folder]);
afterAll(() => rmSync(folder, { recursive: true, force: true }));
const from = join(folder, 'state');
const { atMs, secrets, tokens, templates } = JSON.parse(readFileSync(join(folder, 'answers.json'), 'utf8'));

/** At the fixture's time, so that nothing in it has expired. */
function clusterOfThen() {
  vi.useFakeTimers({ toFake: ['Date'], now: atMs + 1_000, shouldAdvanceTime: true });
  onTestFinished(() => void vi.useRealTimers());
  return apiCluster();
}

type Server = Awaited<ReturnType<Awaited<ReturnType<typeof apiCluster>>['start']>>;
async function working(server: Server): Promise<string[]> {
  await server.services.state.sync();
  const names = Object.keys(secrets);
  const statuses = await Promise.all(names.map((name) => server.statusOf(secrets[name])));
  return names.filter((_, at) => statuses[at] === 200);
}

it('gives all of them to a second server, and keeps the keys', async () => {
  const { start, ledger } = await clusterOfThen();
  const [second, first] = [await start('second'), await start('first', { from })];
  expect(await working(first)).toEqual(['root', 'ci', 'board']);
  expect(await working(second)).toEqual(['root', 'ci', 'board']);
  expect((await second.admin('GET /v1/tokens')).body).toEqual(tokens);
  expect((await second.admin('GET /v1/templates')).body).toEqual(templates);
  expect(Object.fromEntries(ledger.core.state.records.read({ of: 'alert' }).records.map(({ name, value }) => [name, value])))
    .toEqual(JSON.parse(readFileSync(join(from, 'alerts.json'), 'utf8')));
  expect(await first.services.idempotencyKeys.once({ actor: 'token:ci', key: 'ticket-42', request: { id: 'stopVm' } },
    { check: async () => {}, start: async () => 'another' })).toBe('operation-of-0.2.0');
});

it.each([1, 2, 3])('continues after the reply for token %i was lost, and revives none', async (lostAt) => {
  const { start } = await clusterOfThen();
  let count = 0;
  const through = (ledger: LedgerView): LedgerView => ({ ...ledger, propose: async (events) => {
    const isToken = events.some((event) => event.kind === 'set-record' && event.of === 'token');
    const verdicts = count < lostAt ? await ledger.propose(events) : [];
    if (isToken) count += 1;
    if (count >= lostAt) throw new CodedError('ownership/unreachable', 'the connection broke');
    return verdicts;
  } });
  const interrupted = await start('first', { from, through });
  expect(await working(interrupted)).toEqual(['root', 'ci', 'board']);
  await interrupted.stop();
  const second = await start('second');
  await second.services.state.sync();
  expect((await second.admin('DELETE /v1/tokens/root')).status).toBe(200);
  await second.stop();
  expect(await working(await start('first'))).toEqual(['ci', 'board']);
});

it('takes nothing back from an old copy of the files', async () => {
  const { start } = await clusterOfThen();
  const first = await start('first', { from });
  await first.services.state.sync();
  await first.admin('DELETE /v1/tokens/root');
  await first.admin('DELETE /v1/templates/large');
  await first.stop();
  const withoutAudit = join(folder, 'without-audit');
  execFileSync('cp', ['-r', from, withoutAudit]);
  rmSync(join(withoutAudit, 'audit'), { recursive: true });
  for (const copy of [await start('whole', { from }), await start('part', { from: withoutAudit })]) {
    expect(await working(copy)).toEqual(['ci', 'board']);
    expect((await copy.admin('GET /v1/templates')).body.items).toMatchObject([{ name: 'small' }]);
  }
});

it('fills a ledger that predates the import from the server\'s latest copy', async () => {
  const first = await (await clusterOfThen()).start('first', { from });
  await first.admin('DELETE /v1/tokens/root');
  const later = await first.token('later');
  await first.stop();
  const restored = await (await apiCluster()).start('first', { from: first.stateDir });
  expect(await working(restored)).toEqual(['ci', 'board']);
  expect(await restored.statusOf(later)).toBe(200);
});

it('sets a template aside whose name the ledger has', async () => {
  const { start } = await clusterOfThen();
  await (await start('second')).admin('PUT /v1/templates/small', { spec: { memory: '2G', image: '/images/b.qcow2' } });
  const first = await start('first', { from });
  await first.services.state.sync();
  expect(first.warnings.join()).toMatch(/"small".*was not imported/);
  expect(Object.keys(JSON.parse(readFileSync(join(first.stateDir, 'templates.not-imported.json'), 'utf8')))).toEqual(['small']);
});

it('works from its files with a ledger of 0.2.0, and says what to upgrade', async () => {
  const { start, clock } = await clusterOfThen();
  const old = await start('first', { from, through: (ledger) => (
    { ...ledger, readRecords: () => Promise.reject(new CodedError('ownership/outdated', 'read-records')) }) });
  expect((await old.admin('POST /v1/tokens', { name: 'new', role: 'viewer' })).body).toMatchObject({
    code: 'ownership/outdated', detail: expect.stringContaining('API tokens'), remedy: 'Upgrade and restart every ledger member.' });
  expect((await old.admin('DELETE /v1/tokens/root')).status).toBe(200);
  clock.aheadMs = 7 * 86_400_000;
  expect(await working(old)).toEqual(['ci', 'board']);
  expect(old.warnings.join()).toContain('Upgrade and restart every ledger member');
  clock.aheadMs = 0;
  await old.stop();
  expect(await working(await start('first'))).toEqual(['ci', 'board']);
});
