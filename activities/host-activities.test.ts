/** The heartbeats of a host's activities. */
import { MockActivityEnvironment } from '@temporalio/testing';
import { expect, it } from 'vitest';
import { createHostActivities } from './host-activities.ts';

it('goes on beating when the progress of a step cannot be read', async () => {
  const environment = new MockActivityEnvironment();
  const beats: unknown[] = [];
  environment.on('heartbeat', (detail) => beats.push(detail));
  const { peekSession } = createHostActivities({
    peekSession: async (_input, call) => {
      call.reportProgress?.(() => { throw new Error('the handle is closed'); });
      await expect.poll(() => beats.length, { timeout: 10_000 }).toBeGreaterThan(1);
      return 'done';
    },
  }, async () => null);
  expect(await environment.run(peekSession as (input: unknown) => Promise<unknown>, { vm: 'db' })).toBe('done');
}, 20_000);
