/** Cloud moves that are refused, fail, are paused, cancelled or terminated, and lose their worker. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import type { Migration } from '../../../client/index.ts';
import type { CloudName } from '../../../contracts/cloud/places.ts';
import type { MigrationStatus } from '../../../contracts/migration.ts';
import { mib } from '../../../contracts/units.ts';
import type { TestCloud } from '../../../lab/cloud/test-cloud.ts';
import { connectLabTemporal, imageDirectory } from '../../../lab/compose.ts';
import { CloudStage, vm } from '../../../lab/scenarios/cloud/stage.ts';
import { recordLabHistory } from '../../replay/lab-history.ts';
import { until } from '../../support/move-stage.ts';

const data = randomBytes(48 * mib);

let stage: CloudStage;
let temporal: Client;
let [to, aws] = [] as unknown as [CloudName, TestCloud];
beforeAll(async () => {
  stage = await CloudStage.raise(['aws']);
  temporal = await connectLabTemporal(stage.services);
  const sourceImage = join(imageDirectory(stage.lab), 'data.raw');
  writeFileSync(sourceImage, data, { mode: 0o644 });
  await stage.createVm('small', { dataDisks:
    [{ name: 'data', format: 'raw', sizeBytes: data.length, sourceImage, volume: 'local' }] });
  to = stage.nameOf('aws');
  aws = stage.clouds.get(to)!;
});
afterEach(() => {
  Object.assign(aws.faults, { onRequest: () => undefined, hasCapacity: true, hasExpiredCredentials: false });
});
afterAll(async () => {
  await temporal?.connection.close();
  await stage?.lower();
});

const submit = (options: object = {}): Promise<Migration> =>
  stage.novacron.migrations.submit(vm, { to, trustGuest: true, ...options });
const reach = (move: Migration, what: string, holds: (status: MigrationStatus) => boolean) =>
  until(what, async () => holds((await move.progress()).status) || null, 180_000);

async function expectIntact(): Promise<void> {
  await stage.followVm();
  expect(await stage.novacron.vms.get(vm)).toMatchObject({ host: 'h1', state: 'running' });
  expect({ lost: stage.lostWrites, most: stage.runningCopiesMax, now: stage.runningCopies() })
    .toEqual({ lost: 0, most: 1, now: 1 });
  expect(stage.leftovers()).toEqual([]);
}

async function restartWorker(): Promise<void> {
  await stage.lab.started('cloud').kill();
  await stage.startWorker();
}

describe('a move that does not complete', () => {
  it('is refused before anything exists', async () => {
    const codeOf = async (options: object) => {
      const outcome = await (await submit(options)).wait();
      return outcome.kind === 'failed' && outcome.runsOn === 'h1' && outcome.failure.code;
    };
    expect(await codeOf({ to: 'aws:nowhere-1' })).toBe('cloud/unknown');
    expect(await codeOf({ maxCost: 1_000 })).toBe('cloud/cost');
    expect(await codeOf({ instanceType: 'z9.huge' })).toBe('cloud/rejected');
    aws.faults.hasExpiredCredentials = true;
    expect(await codeOf({})).toBe('cloud/credentials');
    expect(stage.leftovers()).toEqual([]);
  });

  it('pauses, resumes after a killed worker with little sent twice, and is cancelled', async () => {
    const [before, move] = [aws.traffic.bytesIn, await submit({ bandwidth: '2MB' })];
    const sent = (bytes: number) =>
      until(`${bytes} sent`, () => aws.traffic.bytesIn - before >= bytes || null, 180_000);
    await sent(10 * mib);
    await move.pause();
    await reach(move, 'the pause', ({ progress }) => progress?.paused === true);
    const paused = aws.traffic.bytesIn;
    await sleep(2_000);
    expect(aws.traffic.bytesIn).toBe(paused);
    await move.resume();
    await sent(30 * mib);
    await restartWorker();
    await sent(40 * mib);
    const { bytesPlanned } = (await move.progress()).status.progress!;
    await move.set({ bandwidth: 'none' });
    let firstRound = 0;
    // The first round ends with the second disk's snapshot.
    let completions = 0;
    aws.faults.onRequest = async (operation) => {
      if (operation !== 'CompleteSnapshot' || (completions += 1) !== 2) return undefined;
      firstRound = aws.traffic.bytesIn - before;
      await move.cancel();
      return undefined;
    };
    expect(await move.wait()).toMatchObject({ kind: 'cancelled', compensationFailures: [] });
    console.info(`sent ${(100 * firstRound / bytesPlanned).toFixed(1)} % of the first round`);
    expect(firstRound).toBeGreaterThanOrEqual(bytesPlanned);
    expect(firstRound).toBeLessThanOrEqual(1.1 * bytesPlanned);
    await expectIntact();
  });

  it('boots the source again if the provider has no capacity', async () => {
    aws.faults.hasCapacity = false;
    expect(await (await submit()).wait()).toMatchObject(
      { failure: { code: 'cloud/capacity' }, runsOn: 'h1', compensationFailures: [] });
    await expectIntact();
  });

  it('keeps the source down until the provider confirms that an unhealthy VM is gone', async () => {
    const move = await submit({ healthText: 'never printed', bootTimeout: '10min' });
    await reach(move, 'the health check', ({ phase }) => phase === 'verify');
    expect(aws.guestPort(aws.runningVms()[0]!, 6379)).toBeNull();
    aws.faults.hasExpiredCredentials = true;
    await reach(move, 'the refused revocation',
      ({ waitingFor }) => waitingFor?.what.includes('cloud/credentials') === true);
    await expect(stage.novacron.vms.start(vm)).rejects.toMatchObject({ code: 'migration/open' });
    aws.faults.hasExpiredCredentials = false;
    expect(await move.wait()).toMatchObject({ kind: 'failed', runsOn: 'h1', compensationFailures: [] });
    await expectIntact();
    await recordLabHistory(stage.services, 'cloud-move-undone', `WorkflowId = "${move.id}"`);
  });

  it('is undone by the sweep after its workflow was terminated', async () => {
    const move = await submit({ healthText: 'never printed' });
    await reach(move, 'the health check', ({ phase }) => phase === 'verify');
    await temporal.workflow.getHandle(move.id).terminate();
    expect(await stage.novacron.clouds.sweep(to)).toMatchObject({ undone: [vm] });
    await expectIntact();
  });
});
