/**
 * A VM goes round all three clouds while the cloud worker's process is killed, and the answer is
 * lost, at every step of each adapter. The guest is a boot sector that counts its boots on its disk.
 */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import type { Client } from '@temporalio/client';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Migration } from '../../../client/index.ts';
import { probeBootSector, probeMessage } from '../../../cloud-adapters/probe-disk.ts';
import { cloudProviders } from '../../../contracts/cloud/config.ts';
import { gib, mib } from '../../../contracts/units.ts';
import { createFile, readAt, writeAt } from '../../../lab/cloud/disk-files.ts';
import { connectLabTemporal } from '../../../lab/compose.ts';
import { CloudStage, vm } from '../../../lab/scenarios/cloud/stage.ts';
import { recordLabHistory } from '../../replay/lab-history.ts';
import { until } from '../../support/move-stage.ts';

const payload = { offset: 8 * mib, data: randomBytes(6 * mib) };
/** A restart takes seconds, so look-ups are left to cloud-faults.test.ts. Downloads count. */
const isLookUp = /^(Describe|List|GetBlobProperties|GetPageRanges)|(?<!objects)\.get$|\.list/;
const killed = new Set<string>();

let stage: CloudStage;
let temporal: Client;
beforeAll(async () => {
  stage = await CloudStage.raise(cloudProviders);
  temporal = await connectLabTemporal(stage.services);
  const [disk, first] = [join(stage.lab.directories.data, 'probe.raw'), stage.nameOf('aws')];
  createFile(disk, gib);
  for (const { offset, data } of [probeBootSector(), probeMessage(0, vm), payload]) writeAt(disk, offset, data);
  const cloud = stage.clouds.get(first)!;
  const instance = await cloud.createForeignVm([disk]);
  await stage.novacron.clouds.adopt(first, instance, { as: vm });
  const { offset, data } = probeMessage(1, vm);
  await until('the first boot', () => readAt(cloud.diskFiles(instance)[0]!, offset, data.length).equals(data) || null, 60_000);
});
afterAll(async () => {
  await temporal?.connection.close();
  await stage?.lower();
});

/** Fails the dead worker's activity at once; Temporal would after its heartbeat timeout. */
async function restartWorker({ id: workflowId }: Migration): Promise<void> {
  await stage.lab.started('cloud').kill();
  const { raw } = await temporal.workflow.getHandle(workflowId).describe();
  for (const { activityId } of raw.pendingActivities ?? []) {
    await temporal.activity.fail({ workflowId, activityId: activityId! }, new Error('killed')).catch(() => undefined);
  }
  await stage.startWorker();
}

/** Returns a wait for the last restart. */
function killAtEachStep(move: Migration): () => Promise<unknown> {
  let restart: Promise<unknown> | null = null;
  for (const [name, { faults }] of stage.clouds) {
    faults.onRequest = async (operation) => {
      const step = `${name} ${operation}`;
      if (isLookUp.test(operation) || killed.has(step)) return undefined;
      // The preflight creates nothing, and gives up after three attempts.
      if ((await move.progress()).phase === 'preflight' || restart !== null || killed.has(step)) return undefined;
      killed.add(step);
      restart = restartWorker(move).finally(() => { restart = null; });
      return 'lose-answer';
    };
  }
  return async () => restart;
}

// The adopted VM is never deleted, so AWS is left a second time.
it.each([['azure', 2], ['gcp', 3], ['aws', 4], ['azure', 5]] as const)('moves on to %s, for boot %i', async (provider, boots) => {
  const [to, killedBefore] = [stage.nameOf(provider), killed.size];
  const move = await stage.novacron.migrations.submit(vm, { to, trustGuest: true, healthText: `${boots} boots of ${vm}` });
  const restarted = killAtEachStep(move);
  const outcome = await move.wait();
  await restarted();
  console.info(`killed at ${[...killed].slice(killedBefore).join(', ')}`);
  expect(outcome).toMatchObject({ kind: 'completed', warnings: [] });
  expect(killed.size).toBeGreaterThan(killedBefore);
  expect([stage.runningCopies(), stage.runningCopiesMax]).toEqual([1, 1]);
  const target = stage.clouds.get(to)!;
  const [disk = ''] = target.diskFiles(target.runningVms()[0]!);
  expect(readAt(disk, payload.offset, payload.data.length).equals(payload.data)).toBe(true);
  expect(stage.leftovers().filter((resource) => !resource.startsWith(to))).toEqual([]);
  if (boots === 2) await recordLabHistory(stage.services, 'cloud-move-between', `WorkflowId = "${move.id}"`);
}, 900_000);

it('leaves nothing once the VM is released and swept', async () => {
  const { cloud, run } = await stage.novacron.clouds.release(vm);
  for (const { faults } of stage.clouds.values()) faults.onRequest = () => undefined;
  const { runs } = await stage.novacron.clouds.sweep(cloud, { run: run! });
  expect(runs[0]?.resources.map(({ kind }) => kind).toSorted()).toEqual(['disk', 'firewall', 'nic', 'vm']);
  expect(stage.leftovers()).toEqual([]);
});
