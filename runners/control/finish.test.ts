/** When a control worker may end that another build has followed. */
import type { Client } from '@temporalio/client';
import { pino } from 'pino';
import { expect, it } from 'vitest';
import { pinnedTo } from '../../client/temporal/deployment.ts';
import { untilUnused } from './finish.ts';

const version = { deploymentName: 'novacron-control', buildId: '1.0' };

it('waits for another build, then for each of its moves, and says so', async () => {
  const said: string[] = [];
  const asked: string[] = [];
  /** What Temporal knows at each look; a move that has just begun is found a look later. */
  const looks: (readonly [build: string, count: number] | null)[] = [
    ['1.0', 0], ['2.0', 2], ['2.0', 2], null, ['2.0', 0], ['2.0', 1], ['2.0', 0], ['2.0', 0]];
  const client = {
    options: { namespace: 'default' },
    workflowService: { describeWorkerDeployment: async () => {
      const [buildId] = looks[0] ?? [];
      if (buildId === undefined) {
        looks.shift();
        throw new Error('away');
      }
      if (buildId === '1.0') looks.shift();
      return { workerDeploymentInfo: { routingConfig: { currentDeploymentVersion: { buildId } } } };
    } },
    workflow: { count: async (query: string) => {
      asked.push(query);
      return { count: looks.shift()?.[1] };
    } },
  } as unknown as Client;
  const log = pino({ base: null, timestamp: false }, { write: (line: string) => {
    said.push((JSON.parse(line) as { waitsFor: string }).waitsFor);
  } });
  await untilUnused({ client, version, log, everyMs: 1 });
  expect(looks).toEqual([]);
  expect(said).toEqual([
    'another build to be made the current one', '2 running workflows of this build',
    'Temporal, which does not answer: Error: away', '1 running workflows of this build']);
  expect(new Set(asked)).toEqual(new Set([pinnedTo(version)]));
});
