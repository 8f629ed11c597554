/** Both kinds of embedded Temporal on their files: first starts, restarts and wrong files. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Client } from '@temporalio/client';
import { msToTs, optionalTsToMs } from '@temporalio/common/time';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { connectTemporal } from '../../../client/temporal/connection.ts';
import { missingSearchAttributes } from '../../../client/temporal/search-attributes.ts';
import { findTemporal } from '../../../infra/cluster/temporal-setup.ts';
import { registerNamespace } from '../../../infra/temporal/namespace.ts';
import { prepareNamespace } from '../../../infra/temporal/preparation.ts';
import { hasTemporalServer } from '../../../infra/temporal/programs.ts';
import { serverPorts } from '../../../infra/temporal/server-config.ts';
import { runCommand } from '../../../lab/command.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { retryOnError } from '../../../lib/poll.ts';
import { describeWith } from '../../support/lab-needs.ts';

const [port, uiPort, namespace, dayMs] = [17_233, 18_233, 'default', 86_400_000];
const retry = <T>(work: () => Promise<T>) => retryOnError(work, { timeoutMs: 60_000, intervalMs: 200 });
const connect = () => connectTemporal({ address: `127.0.0.1:${port}`, namespace, tls: null }, null);
const retentionDays = async (client: Client) => optionalTsToMs(
  (await client.workflowService.describeNamespace({ namespace })).config?.workflowExecutionRetentionTtl)! / dayMs;
const setRetention = (client: Client, days: number) => client.workflowService.updateNamespace(
  { namespace, config: { workflowExecutionRetentionTtl: msToTs(days * dayMs) } });

describeWith('the embedded Temporal', hasTemporalServer() ? [] : ["Temporal's server"], () => {
  let [folder, databasePath] = ['', ''];
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'novacron-temporal-'));
    databasePath = join(folder, 'temporal.db');
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  /** Runs `work` once the service is ready, and stops it. Throws with its log if it fails. */
  async function serving(changes: object, work: (client: Client, serverPid: number) => Promise<void>) {
    const path = join(folder, 'temporal.json');
    writeFileSync(path, JSON.stringify(
      { version: 1, databasePath, namespace, port, uiPort, codecEndpoint: null, front: null, ...changes }));
    const child = spawn(process.execPath, [scriptPath('infra/temporal/dev-server.ts'), '--config', path],
      { stdio: ['ignore', 'pipe', 'inherit'] });
    const [lines, ready, closed] = [[] as string[], Promise.withResolvers<number>(), once(child, 'close')];
    createInterface({ input: child.stdout }).on('line', (line) => {
      lines.push(line);
      if (line.includes('"msg":"ready"')) ready.resolve(JSON.parse(line).serverPid);
    });
    try {
      const serverPid = await Promise.race([ready.promise, closed]);
      if (typeof serverPid !== 'number') throw new Error(lines.join('\n'));
      const client = await connect();
      await work(client, serverPid).finally(() => client.connection.close());
    } finally {
      child.kill();
      await closed;
    }
  }
  const refusal = (changes = {}) => serving(changes, async () => undefined);

  it('says that a namespace is ready only once its search attributes can be used', async () => {
    await serving({ dynamicConfig: { 'system.namespaceCacheRefreshInterval': '8s' } }, async (client) => {
      expect.soft(await missingSearchAttributes(client)).toEqual([]);

      const target = { address: `127.0.0.1:${port}`, namespace: 'existing', tls: null };
      const other = await connectTemporal(target, null);
      try {
        await registerNamespace(other);
        expect(await retry(() => missingSearchAttributes(other))).not.toEqual([]);
        await prepareNamespace(target);
        expect(await missingSearchAttributes(other)).toEqual([]);
      } finally {
        await other.connection.close();
      }
    });
  });

  it.each(['packaged', 'development'])('sends a speculative workflow task to its poller alone, also after a long history: %s', async (kind) => {
    await serving(kind === 'packaged' ? {} : { temporalPath: await findTemporal(console.info) }, async (client) => {
      const { workflowService: service } = client;
      const handle = await retry(() => client.workflow.start('migrateVm', { workflowId: 'updated', taskQueue: 'test' }));
      const poll = () => client.withDeadline(Date.now() + 60_000,
        () => service.pollWorkflowTaskQueue({ namespace, taskQueue: { name: 'test' } }));
      for (let count = 0; count < 300; count += 1) await handle.signal('any');
      await service.respondWorkflowTaskCompleted({ namespace, taskToken: (await poll()).taskToken });
      const stop = new AbortController();
      const update = client.withAbortSignal(stop.signal, () => handle.executeUpdate('pause')).catch(() => null);
      expect((await poll()).history?.events).toHaveLength(306);
      expect((await handle.fetchHistory()).events).toHaveLength(304);
      stop.abort();
      await update;
    });
  });

  it('finishes an interrupted first start, and keeps workflows and settings through a kill', async () => {
    mkdirSync(`${databasePath}.partial`);
    writeFileSync(`${databasePath}.partial/new.db`, 'half a database');
    await serving({}, async (client, serverPid) => {
      expect(await retentionDays(client)).toBe(7);
      await retry(() => client.workflow.start('migrateVm',
        { workflowId: 'kept', taskQueue: 'nobody', searchAttributes: { NovacronVm: ['db'] } }));
      await setRetention(client, 1);
      expect(await retry(async () => (await fetch(`http://127.0.0.1:${uiPort}/api/v1/settings`)).json()))
        .toMatchObject({ DisableNewsFetch: true });
      const sockets = (await runCommand(['ss', '-Hltunp'])).split('\n').filter((line) => line.includes(`pid=${serverPid},`));
      expect(sockets.map((line) => line.split(/\s+/)[4]).sort()).toEqual(serverPorts(port).map((one) => `127.0.0.1:${one}`).sort());
      process.kill(serverPid, 'SIGKILL');
    });
    await serving({ dynamicConfig: { 'limit.maxIDLength': 100 } }, async (client) => {
      const found = () => client.workflowService.listWorkflowExecutions({ namespace, query: "NovacronVm = 'db'" });
      await expect.poll(found, { timeout: 60_000 }).toMatchObject({ executions: [{ execution: { workflowId: 'kept' } }] });
      expect(await retentionDays(client)).toBe(1);
      await expect(client.workflow.start('migrateVm', { workflowId: 'x'.repeat(101), taskQueue: 'nobody' }))
        .rejects.toMatchObject({ cause: { details: expect.stringMatching(/length/i) } });
    });

    const recordPath = `${databasePath}.version.json`;
    const [record, before] = [JSON.parse(readFileSync(recordPath, 'utf8')), readFileSync(databasePath)];
    await expect(refusal({ temporalPath: 'temporal' })).rejects.toThrow(/belongs to the packaged server/);
    writeFileSync(recordPath, JSON.stringify({ ...record, serverVersion: '1.99.0' }));
    await expect(refusal()).rejects.toThrow(/belongs to Temporal 1\.99\.0, and this package's Temporal [\d.]+ is older/);
    expect(readFileSync(databasePath).equals(before)).toBe(true);
  });

  it.each([[null, 7], [3, 3]])('takes a development server with a chosen retention of %s days to %d', async (chosen, days) => {
    const temporalPath = await findTemporal(console.info);
    // As release 0.2.0 started it.
    const old = spawn(temporalPath, ['server', 'start-dev', '--headless', '--ip', '127.0.0.1', '--port', String(port),
      '--db-filename', databasePath], { stdio: 'ignore', env: { ...process.env, TEMPORAL_VERSION_CHECK_DISABLED: '1' } });
    const closed = once(old, 'close');
    try {
      const client = await retry(connect);
      expect(await retry(() => retentionDays(client))).toBe(1);
      if (chosen !== null) await setRetention(client, chosen);
      await client.connection.close();
    } finally {
      old.kill();
      await closed;
    }
    await expect(refusal()).rejects.toThrow(/development server made it/);
    await serving({ temporalPath }, async (client) => expect(await retentionDays(client)).toBe(days));
  });
});
