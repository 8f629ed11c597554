/** The API and the CLI read the same input alike. A recorder stands for Temporal. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import type { World } from '../../../cli/context.ts';
import { runCommandLine } from '../../../cli/program.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { localApi } from '../local-api.ts';

const api = await localApi();
await api.addVm('db');
afterAll(() => api.close());

const plan = { name: 'shop', repository: 'offsite', vms: [{ name: 'db' }] };
writeFileSync(join(api.dir, 'plan.json'), JSON.stringify(plan));
const cloudPlan = { vm: 'db', from: 'aws:eu-west-1', to: 'h2', repository: 'offsite', instanceType: null,
  cost: { hours: 730, computeUsd: 0, storageUsd: 0, egressUsd: 0, totalUsd: 0, prices: [] }, guestChanges: [], notes: [], obstacles: [] };
const started: any[] = [];
const start = async (type: string, { args: [input] }: { args: any[] }) => {
  if (type === 'planMove') return { result: async () => ({ kind: 'failed', failure: { code: 'vm/in-cloud', detail: 'db' } }) };
  if (input.op === 'plan') return { result: async () => ({ failure: null, result: cloudPlan }) };
  started.push(input);
  throw new CodedError('temporal/unreachable', 'only recorded');
};
const backend = Object.assign(api.server.services.backend, {
  temporal: async () => ({ workflow: { list: () => [], start }, withAbortSignal: (_: unknown, call: () => unknown) => call() }),
});

async function cli(...argv: string[]): Promise<any> {
  let text = '';
  const never = new Promise(() => undefined);
  await runCommandLine({ argv: [...argv, '--json'], world: {
    stdout: { write: (more: string) => { text += more; }, columns: null }, stderr: { write: () => undefined },
    commandName: 'novacron', environment: {}, workingDirectory: api.dir, interrupted: never, sleep: () => never,
    now: Date.now, randomText: () => 'a1', openBackend: () => ({ ...backend, close: async () => undefined }),
  } as unknown as World });
  return JSON.parse(text);
}

/** The points with which workflows were started. */
async function pointsOf(point: string): Promise<string[]> {
  await cli('recover', 'plan.json', '--point', point);
  await cli('restore', 'db', '--as', 'copy', '--point', point);
  await api.admin('POST /v1/recoveries', { plan, point });
  await api.admin('POST /v1/vms/db/restore', { as: 'copy', point });
  return started.splice(0).map((input) => input.point);
}

it.each(['2027-01-05T14:30Z', '2027-01-05T15:30+01:00', '2027-01-05T14:30:00.000Z', '2027-01-05 14:30 UTC'])(
  'recovers and restores to %s', async (point) => {
    expect((await pointsOf(point)).map(Date.parse)).toEqual(Array(4).fill(Date.UTC(2027, 0, 5, 14, 30)));
  });

it('takes an age everywhere, and a time without a zone only in the CLI', async () => {
  const days = (await pointsOf('48h ago')).map((point) => Math.round((Date.now() - Date.parse(point)) / 86_400_000));
  expect(days).toEqual([2, 2, 2, 2]);
  expect(await pointsOf('2027-01-05T14:30')).toEqual(Array(2).fill(new Date(2027, 0, 5, 14, 30).toISOString()));
});

it.each(['snapshot:before', 'e1/7'])('takes %s everywhere', async (point) => {
  expect(await pointsOf(point)).toEqual(Array(4).fill(point));
});

it('plans the way home of a VM in a cloud', async () => {
  expect(await cli('migrate', 'db', '--to', 'h2', '--plan')).toMatchObject(cloudPlan);
  expect((await api.admin('POST /v1/vms/db/plan', { to: 'h2' })).body).toEqual(cloudPlan);
});
