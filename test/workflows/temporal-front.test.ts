/** Through Temporal's front, a host's certificate serves that host's task queue and nothing else. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client, Connection } from '@temporalio/client';
import { afterAll, describe, expect, it } from 'vitest';
import { hostTaskQueue, type Identity } from '../../contracts/identity.ts';
import { serveTlsFront } from '../../infra/temporal/tls-front.ts';
import { createAuthority, issueCertificate } from '../../lib/pki/certificates.ts';
import { createRevocationList, openRevocationList } from '../../lib/pki/revocation.ts';
import { asHost, control, hostA, hostB, silent } from '../support/ledger-fixtures.ts';
import { devServerBench } from './support/workbench.ts';

const bench = await devServerBench();
const namespace = 'default';
const denied = { code: 7, details: expect.stringContaining('only poll its own task queue') };

describe.skipIf(bench.env === null)("Temporal's front", async () => {
  if (bench.env === null) return;
  const { env } = bench;
  const dir = mkdtempSync(join(tmpdir(), 'novacron-front-'));
  const nowMs = Date.now();
  await createAuthority({ dir, nowMs });
  const issue = (identity: Identity) =>
    issueCertificate({ dir, identity, addresses: ['localhost'], nowMs });
  const tls = await issue({ role: 'temporal', name: 'front' });
  const front = await serveTlsFront({
    listen: { address: '127.0.0.1', port: 0 }, tls, logger: silent,
    behind: async () => connect(Number(env.address.split(':')[1]), '127.0.0.1'),
    revoked: openRevocationList({ path: await createRevocationList({ dir, nowMs }), caPath: tls.caPath }),
  });
  const open = async (identity: Identity): Promise<Connection> => {
    const { certPath, keyPath, caPath } = await issue(identity);
    return Connection.connect({ address: `127.0.0.1:${front.port}`, tls: {
      serverNameOverride: 'localhost', serverRootCACertificate: readFileSync(caPath),
      clientCertPair: { crt: readFileSync(certPath), key: readFileSync(keyPath) } } });
  };
  const [own, other, worker] = [await open(asHost(hostA)), await open(asHost(hostB)), await open(control)];
  afterAll(async () => {
    await Promise.all([own.close(), other.close(), worker.close(), front.close()]);
    await env.teardown();
    rmSync(dir, { recursive: true });
  });

  it('lets a host take and answer its own tasks, and no other host', async () => {
    const taskQueue = { name: hostTaskQueue(hostA) };
    const workflow = await new Client({ connection: worker }).workflow
      .start('any', { workflowId: 'w', taskQueue: 'control' });
    const untilMs = Date.now() + 60_000;
    const task = await worker.withDeadline(untilMs, () => worker.workflowService.pollWorkflowTaskQueue(
      { namespace, taskQueue: { name: 'control' } }));
    await worker.workflowService.respondWorkflowTaskCompleted({
      namespace, taskToken: task.taskToken, commands: [{
        commandType: 1, scheduleActivityTaskCommandAttributes: {
          activityId: '1', activityType: { name: 'step' }, taskQueue, startToCloseTimeout: { nanos: 0, seconds: 600 as never },
        } }] });

    await expect(other.workflowService.pollActivityTaskQueue({ namespace, taskQueue }))
      .rejects.toMatchObject(denied);
    const { taskToken } = await own.withDeadline(untilMs,
      () => own.workflowService.pollActivityTaskQueue({ namespace, taskQueue }));
    await expect(other.workflowService.respondActivityTaskCompleted({ namespace, taskToken }))
      .rejects.toMatchObject(denied);
    await expect(own.workflowService.respondActivityTaskFailed(
      { namespace, taskToken: taskToken.subarray(0, -32) })).rejects.toMatchObject(denied);
    await own.workflowService.recordActivityTaskHeartbeat({ namespace, taskToken });
    await own.workflowService.respondActivityTaskCompleted({ namespace, taskToken });
    expect((await workflow.fetchHistory()).events?.some(
      (event) => event.activityTaskCompletedEventAttributes)).toBe(true);
    await expect(own.workflowService.respondActivityTaskCompleted({ namespace, taskToken }),
      "Temporal's own errors pass").rejects.toMatchObject({ code: 5 });
  });

  it.each([
    'startWorkflowExecution', 'signalWorkflowExecution', 'getWorkflowExecutionHistory',
    'listWorkflowExecutions', 'pollWorkflowTaskQueue', 'respondActivityTaskCompletedById',
    'createSchedule', 'shutdownWorker',
  ] as const)('refuses %s to a host', async (method) => {
    const call = own.workflowService[method] as (request: object) => Promise<unknown>;
    await expect(call.call(own.workflowService, { namespace })).rejects.toMatchObject(denied);
  });
});
