/** A migration that copies for two simulated days and takes 200 commands meanwhile. */
import { fileURLToPath } from 'node:url';
import { bundleWorkflowCode, DefaultLogger, Worker } from '@temporalio/worker';
import { expect, it, onTestFinished } from 'vitest';
import { failureConverterPath } from '../../client/temporal/connection.ts';
import { commandMigration, startMigration } from '../../client/temporal/migration.ts';
import { hostName, requestId } from '../../contracts/identity.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import type { SessionCommand } from '../../contracts/migration.ts';
import { controlWorkerOptions } from '../../runners/control/composition.ts';
import { FakeDatacentre } from '../workflows/support/fake-datacentre.ts';
import { hostWorker, Running, timeSkippingBench } from '../workflows/support/workbench.ts';

const bench = await timeSkippingBench();
if (bench.env === null) console.warn(`skipped: simulated days need ${bench.missing}`);
const path = (relative: string): string => fileURLToPath(new URL(relative, import.meta.url));
const [source, target] = [hostName('host-a'), hostName('host-b')];
const dayMs = 86_400_000;
const commandCount = 200;

/** The default deadline is six hours, so the copy survives only if both extensions work. */
function commandAt(index: number): SessionCommand {
  if (index % 100 === 0) return { kind: 'set-deadline', deadlineMs: 1.5 * dayMs };
  if (index % 4 === 1) return { kind: 'pause' };
  if (index % 4 === 3) return { kind: 'resume' };
  return index % 4 === 2 ? { kind: 'set-bandwidth', bandwidthBytesPerSecond: index }
    : { kind: 'set-downtime-budget', downtimeBudgetMs: index };
}

it.skipIf(bench.env === null)('takes 200 commands over two days in one session, and completes', async () => {
  const env = bench.env!;
  const centre = await FakeDatacentre.open();
  const workers = new Running();
  onTestFinished(async () => {
    await workers.stop();
    await centre.close();
    await env.teardown();
  });
  workers.add(await Worker.create({
    ...await controlWorkerOptions(
      { ledger: centre.control, site: null, client: env.client, payloadKeysPath: null }),
    connection: env.nativeConnection,
    workflowBundle: await bundleWorkflowCode({
      workflowsPath: path('../../workflows/index.ts'), failureConverterPath, logger: new DefaultLogger('WARN'),
      workflowInterceptorModules: [path('../workflows/support/no-heartbeat-timeout.ts')],
    }),
  }));
  for (const host of [source, target]) workers.add(await hostWorker({ env, centre }, host));
  centre.copyMs = dayMs;
  const vm = await centre.runningVm('db', source);
  const { handle, migration } = await startMigration(
    env.client, { version: 1, vm, target, request: requestId('r1'), policy: defaultPolicy });
  await expect.poll(() => centre.sessions.size, { timeout: 60_000 }).toBe(1);
  const session = centre.sessions.get(migration)!;
  const beganMs = await env.currentTimeMs();

  /** The test server locks its clock once for each copy activity, also an abandoned one. */
  async function skip(ms: number): Promise<void> {
    const { testService } = env.connection;
    const locks = Array.from({ length: session.attempts });
    for (const _ of locks) await testService!.unlockTimeSkipping({});
    await env.sleep(ms);
    for (const _ of locks) await testService!.lockTimeSkipping({});
  }
  for (let index = 0; index < commandCount; index += 1) {
    const command = commandAt(index);
    const { attempts } = session;
    if (command.kind !== 'set-deadline') await commandMigration(env.client, migration, command);
    else {
      // The test server looks for an update's result in the latest run, which this one replaces.
      await handle.startUpdate(command.kind, { args: [command], waitForStage: 'ACCEPTED' });
      await expect.poll(() => session.attempts, { timeout: 60_000 }).toBe(attempts + 1);
    }
    expect(session.paused).toBe(index % 4 === 1 || index % 4 === 2);
    await skip(2 * dayMs / commandCount);
  }

  expect(await env.currentTimeMs() - beganMs).toBeGreaterThanOrEqual(2 * dayMs);
  expect(session).toMatchObject({ bandwidth: 198, deadlineMs: 1.5 * dayMs });
  session.copyMs = 0;
  expect(await handle.result()).toMatchObject({ kind: 'completed' });
  expect(centre.whereRuns(vm)).toEqual([target]);
  expect(centre.calls.filter((call) => call.endsWith('commandSession'))).toHaveLength(commandCount);
  expect(centre.calls.filter((call) => call.endsWith('prepareTarget'))).toHaveLength(1);
});
