/** A pool of real guests under Temporal. Each case builds on those before it. */
import { Readable } from 'node:stream';
import type { Client, WorkflowExecutionInfo } from '@temporalio/client';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { poolScheduleId } from '../../../../contracts/pools/reconciliation.ts';
import { connectLabTemporal } from '../../../../lab/compose.ts';
import { powerOff, powerOn } from '../../../../lab/faults/inject/power.ts';
import { Lab } from '../../../../lab/lab.ts';
import { composePoolStage, poolDnsName, webPool, webTemplate, type PoolStage } from '../../../../lab/scenarios/pool/stage.ts';
import { completed } from '../../../../lab/scenarios/tenants/stage.ts';
import { recordLabHistory } from '../../../replay/lab-history.ts';
import { describeWith, missingForLab, missingPrograms } from '../../../support/lab-needs.ts';

const [testMsMax, patiently] = [900_000, { timeout: 600_000, interval: 2_000 }];

describeWith('a pool under faults', [...missingForLab(), ...missingPrograms('named')], () => {
  let lab: Lab;
  let stage: PoolStage;
  let temporal: Client;
  let good: object;
  const lookUp = () => stage.dns.resolver().resolve4(poolDnsName).catch(() => []);
  const runs = (status: string): Promise<WorkflowExecutionInfo[]> =>
    Readable.from(temporal.workflow.list({ query: `WorkflowType = 'reconcilePool' AND ExecutionStatus = '${status}'` })).toArray();
  const storedSchedules = async () => (await stage.ledger.readRecords({ of: 'schedule' })).records.map(({ name }) => name);

  beforeAll(async () => {
    lab = await Lab.raise({ hostCount: 2 });
    stage = await composePoolStage(lab, 'tcg', console.info);
    temporal = await connectLabTemporal(stage.services);
    await stage.operations.setTemplate({ name: 'web', spec: good = await webTemplate(lab, 'v1') });
    await stage.operations.createProject({ project: 'shop', segments: ['lab'], templates: ['web'], ranges: ['198.18.1.0/24'], quota: { vmCount: 2 } });
  }, testMsMax);
  afterAll(async () => {
    await Promise.allSettled([temporal?.connection.close(), stage?.close()]);
    await lab?.lower();
  }, testMsMax);

  it('creates its member once, in an isolated project, although its run is terminated and its worker killed', async () => {
    await stage.operations.createPool({ ...webPool, project: 'shop', min: 1, max: 1, every: '1s' });
    await stage.until('resizing');
    await expect.poll(() => runs('Running'), patiently).toHaveLength(1);
    const worker = lab.started('control');
    await worker.kill();
    await temporal.workflow.getHandle((await runs('Running'))[0]!.workflowId).terminate();
    await lab.start(worker.spec);
    await stage.until('steady');
    await expect.poll(storedSchedules, patiently).toContain(poolScheduleId('web'));
    expect(stage.seen.vmCountMax).toBe(1);
  }, testMsMax);

  it('rolls back an image that does not serve, which never enters DNS and opens no incident', async () => {
    await stage.until('steady', ({ members }) => Date.now() > members[0]!.sinceMs + 15_000);
    const bad = await webTemplate(lab, 'bad', 81);
    await stage.operations.setTemplate({ name: 'web', spec: { ...bad, health: { ...bad.health, startDelay: '20s' } } });
    expect(await stage.until('stuck')).toMatchObject({ members: [{ vm: 'web-1', phase: 'serving' }], problems: [expect.stringContaining('rolled back')] });
    expect(stage.dns.log()).not.toContain('198.18.1.12');
    expect([await lookUp(), await stage.operations.listIncidents({})]).toEqual([['198.18.1.11'], []]);
    await stage.operations.setTemplate({ name: 'web', spec: good });
    await stage.until('steady');
  }, testMsMax);

  it('keeps a member that migrates, replaces it when its host is lost, and deletes it at the host\'s return', async () => {
    const [[entry], { members }] = [await stage.ledger.listVms(), await stage.until('steady')];
    const target = lab.plan.hosts.find(({ name }) => name !== entry!.owner)!;
    await completed(stage.operations.migrateVm({ vm: 'web-1', to: target.name }));
    expect(await stage.until('steady')).toMatchObject({ members });
    await powerOff(lab, target);
    await stage.until('stuck', ({ servingCount }) => servingCount === 1);
    await expect.poll(lookUp, patiently).toEqual(['198.18.1.12']);
    await powerOn(lab, target);
    expect(await stage.until('steady')).toMatchObject({ replacedCount: 1, members: [{ vm: 'web-2' }] });
  }, testMsMax);

  it('ends each run with a short history', async () => {
    await expect.poll(() => runs('Completed'), patiently).not.toEqual([]);
    for (const { historyLength, historySize } of await runs('Completed')) {
      console.info({ historyLength, historySize });
      expect(historyLength).toBeLessThan(1_600);
    }
  }, testMsMax);

  it('gets a deleted schedule back, and leaves nothing when it is deleted', async () => {
    await temporal.schedule.getHandle(poolScheduleId('web')).delete();
    for (const { workflowId } of await runs('Running')) await temporal.workflow.getHandle(workflowId).terminate();
    await stage.novacron('pool', 'delete', 'web', '--yes');
    await expect.poll(() => stage.operations.listPools({}), patiently).toEqual([]);
    expect([await stage.ledger.listVms(), await lookUp()]).toEqual([[], []]);
    await expect.poll(storedSchedules, patiently).not.toContain(poolScheduleId('web'));
    await expect.poll(() => runs('Running'), patiently).toEqual([]);
    await recordLabHistory(stage.services, 'pool-deleted', 'WorkflowType = \'reconcilePool\' AND ExecutionStatus = \'Completed\'');
  }, testMsMax);
});
