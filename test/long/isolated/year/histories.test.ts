/** A consistency group's workflow never ends, so each run must stay small and leave nothing to the next. */
import { Worker } from '@temporalio/worker';
import { expect, it, onTestFinished } from 'vitest';
import { hostName, hostTaskQueue } from '../../../../contracts/identity.ts';
import { controlWorkerOptions } from '../../../../runners/control/composition.ts';
import { describeWith } from '../../../support/lab-needs.ts';
import { FakeDatacentre } from '../../../workflows/support/fake-datacentre.ts';
import { Running, timeSkippingBench } from '../../../workflows/support/workbench.ts';

const bench = await timeSkippingBench();
/** Temporal warns at this length, and ends a run at five times as many events. */
const eventCountMax = 10_240;
const host = hostName('h1');
const members = Array.from({ length: 10 }, (_, index) =>
  ({ vm: `vm${index}`, host, desired: 'running', protection: { id: `vm${index}` } }));

describeWith('the points of a group', bench.env === null ? [bench.missing] : [], () => {
  it('continue in a new run with the same input before the history is long', async () => {
    const [env, centre, workers] = [bench.env!, await FakeDatacentre.open(), new Running()];
    onTestFinished(() => workers.stop().then(() => centre.close()).then(() => env.teardown()));
    const { client, nativeConnection: connection } = env;
    const options = await controlWorkerOptions({ ledger: centre.control, site: null, client, payloadKeysPath: null });
    let roundCount = 0;
    const listProtected = async () => (++roundCount <= 22 ? members : []);
    workers.add(await Worker.create({ ...options, connection, activities: { listProtected } }));
    workers.add(await Worker.create(
      { connection, taskQueue: hostTaskQueue(host), activities: { stepGroupPoint: async () => undefined } }));

    const run = await client.workflow.start('groupPoints',
      { workflowId: 'group', taskQueue: options.taskQueue, args: [{ group: 'shop' }] });
    await run.result();
    const events = (await client.workflow.getHandle('group', run.firstExecutionRunId).fetchHistory()).events!;
    expect(roundCount).toBeGreaterThan(22);
    expect(events.length).toBeLessThan(eventCountMax);
    expect(events.at(-1)?.workflowExecutionContinuedAsNewEventAttributes?.input)
      .toEqual(events[0]!.workflowExecutionStartedEventAttributes!.input);
  });
});
