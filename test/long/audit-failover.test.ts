/** The shared audit log when the database's primary, or another server, falls silent. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { certificateToken } from '../../client/api/api-caller.ts';
import { verifyAudit } from '../../client/api/audit-export.ts';
import { Database } from '../../lib/database/database.ts';
import { AuditLog } from '../../runners/api/audit/audit-log.ts';
import { openSharedStore } from '../../runners/api/audit/database/shared-log.ts';
import { IdempotencyKeys } from '../../runners/api/shared/idempotency.ts';
import { localApi } from '../api/local-api.ts';
import { startPostgres, type Postgres } from '../support/postgres.ts';

let postgres: Postgres;
beforeEach(async () => { postgres = await startPostgres(); });
afterEach(() => postgres.close());

const record = (action: string) => ({ via: 'api', actor: 'ann', action, outcome: 'succeeded' }) as const;
const open = (databasePath: string, name: string) =>
  openSharedStore({ databasePath, stateDir: join(postgres.dir, name), log: pino({ enabled: false }), now: Date.now });

it('loses and doubles no record of three servers across a failover', async () => {
  const standby = await postgres.addStandby();
  await postgres.waitFor('*');
  const { databasePath } = await postgres.addUser();
  const written = Array.from({ length: 20_000 }, (_, at) => `old ${at}`);
  const files = await AuditLog.open(join(postgres.dir, 'a/audit'), Date.now);
  await Promise.all(written.map((action) => files.append(record(action))));
  await files.close();
  const first = await open(databasePath, 'a');
  await first.audit.append(record('imported'));
  const logs = [first, await open(databasePath, 'b'), await open(databasePath, 'c')].map(({ audit }) => audit);
  const stop = new AbortController();
  const writers = Promise.all(logs.map(async (log, id) => {
    for (let at = 0; !stop.signal.aborted; at += 1) {
      await log.append(record(`${id} ${at}`));
      written.push(`${id} ${at}`);
    }
  }));
  await expect.poll(() => written.length, { timeout: 60_000 }).toBeGreaterThan(20_200);
  postgres.primary.freeze();
  await sleep(25_000);
  const count = written.length;
  await standby.sql('SELECT pg_promote()');
  await expect.poll(() => written.length, { timeout: 15_000 }).toBeGreaterThan(count + 100);
  stop.abort();
  await writers;
  for (const log of logs) {
    await expect.poll(() => log.size, { timeout: 10_000 }).toBe(written.length + 1);
    expect((await log.records(0, log.size)).map(({ action }) => action).sort()).toEqual([...written, 'imported'].sort());
    await log.close();
  }
  for (const name of 'bc') await verifyAudit(join(postgres.dir, name, 'audit'), join(postgres.dir, 'a/audit'));
});

it('takes the lock and the jobs from a silent server', async () => {
  const { databasePath } = await postgres.addUser();
  const [lost, other] = [await open(databasePath, 'a'), await open(databasePath, 'b')];
  await expect.poll(() => lost.positions.claim('job'), { timeout: 10_000 }).toBe(true);
  await lost.positions.update('webhooks', (next) => next.set('job', 7));
  await new Promise((isLocked) => void new Database(databasePath, []).write(() => new Promise(() => isLocked(true))));
  await other.audit.append(record('after'));
  expect(await other.positions.claim('job')).toBe(false);
  await expect.poll(() => other.positions.claim('job'), { timeout: 30_000, interval: 500 }).toBe(true);
  expect([other.positions.of('webhooks').get('job'), await lost.positions.claim('job')]).toEqual([7, false]);
  await Promise.all([lost.audit.close(), other.audit.close()]);
});

it('makes no waiting change twice: a key stays claimed, and one whose caller has left is dropped', async () => {
  const { databasePath, shutOut, letIn } = await postgres.addUser();
  await shutOut();
  const api = await localApi({ databasePath });
  await expect(fetch(`${api.url}/v1/hosts/h1/cordon`, { method: 'POST', signal: AbortSignal.timeout(2_000),
    headers: { authorization: `Bearer ${await certificateToken(api.tls)}` } })).rejects.toThrow('timeout');
  const patient = api.admin('POST /v1/hosts/h2/cordon', {});
  const ids = await Promise.all(['a', 'b'].map((name) =>
    new IdempotencyKeys({ dir: join(api.dir, name), ledger: api.backend.ledger, now: Date.now })
      .once({ actor: 'ann', key: 'k', request: {} }, { check: async () => {}, start: () => sleep(18_000, name) })));
  expect(ids[0]).toBe(ids[1]);
  await letIn();
  expect((await patient).status).toBe(200);
  await expect.poll(async () => (await api.admin('GET /v1/events')).body.items.map((one: any) => `${one.input.host} ${one.outcome}`).sort(),
    { timeout: 10_000 }).toEqual(['h1 failed', 'h2 succeeded']);
  await api.close();
});
