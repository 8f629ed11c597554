/** A real API server, ledger and repository. Writes to the ledger and to Temporal are only recorded. */
import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { vi } from 'vitest';
import { changeRecord } from '../../../client/incidents/records.ts';
import { createClient } from '../../../client/novacron.ts';
import { addRepository } from '../../../client/recovery/add-repository.ts';
import { TemporalSchedules } from '../../../client/temporal/schedules.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { migrationSearchAttributes } from '../../../contracts/migration.ts';
import { evacuationStatusOf, planOf, sharedDisk, statusOf } from '../../cli/fake-world.ts';
import { fakeTemporal, temporalError } from '../../support/fake-temporal.ts';
import { localApi } from '../local-api.ts';
import { files } from './samples.ts';

export const writes: any[] = [];
export const world = {
  environment: { USER: 'certificate:ann' }, now: () => Date.now(), randomText: () => 'abc123',
  sleep: () => new Promise<void>(() => undefined),
};

const rollout = {
  name: 'one', change: { kind: 'flag', name: 'compression', value: 'off' }, startedAtMs: 0, phase: 'done', paused: false,
  waves: [], hosts: {}, soakEndsAtMs: null, stoppedBy: null, warnings: [], failure: null, outcome: 'completed',
};
/** By the first part of the workflow id. */
const states: Record<string, unknown> = { migrate: statusOf(), evacuate: evacuationStatusOf(), rollout, standby: [] };
const outcomes: Record<string, unknown> = {
  plan: planOf(), place: { choice: 'h2', failure: null, warnings: [] }, standby: null, function: true, 'list-functions': [[], []],
  logs: { kind: 'completed', logs: { console: 'login:', qemu: '' } }, invoke: { exitCode: 0, problem: null, stdout: 'a', stderr: '' },
};
const kindOf = (id: string): string => (id.includes('standby') ? 'standby' : id.split('/')[0]!);
const runId = randomUUID();
const temporal = fakeTemporal({
  describe: (id) => ({
    runId, type: { drill: 'runDrill', create: 'createVm' }[kindOf(id)] ?? 'rollOut', memo: writes.findLast((one) => one.workflowId === id)?.memo,
    ...(id === 'drill/shop/r1' && { status: { name: 'TERMINATED' } }),
  }),
  query: (id) => states[kindOf(id)], update: (id) => states[kindOf(id)],
  result: (id) => {
    if (kindOf(id) in outcomes) return outcomes[kindOf(id)];
    throw temporalError('WorkflowFailedError', new CodedError('vm/not-running', 'only recorded'));
  },
  list: (query) => (!query.includes('migrateVm') ? [] : [{ workflowId: 'migrate/db/r1', status: { name: 'RUNNING' },
    startTime: new Date(0), searchAttributes: { [migrationSearchAttributes.vm]: ['db'] } }]),
}, writes);

const recorded = (kind: string, answer: unknown) => async (...args: unknown[]): Promise<any> => {
  writes.push({ kind, args });
  return answer;
};
const schedule = { name: 'one', action: 'backup', summary: '', when: '', paused: false, nextAtMs: [], firedCount: 0,
  skippedCount: 0, missedCount: 0, firings: [], url: null };
const firing = { workflowId: 'one', runsAs: null, startedAtMs: 0, endedAtMs: null, outcome: 'running', failure: null };
for (const [method, answer] of Object.entries(
  { find: null, create: schedule, get: schedule, setPaused: schedule, delete: schedule, trigger: firing, list: [schedule] })) {
  Object.assign(TemporalSchedules.prototype, { [method]: recorded(method, answer) });
}

vi.useFakeTimers({ toFake: ['Date'] });
const closedPort = { address: '127.0.0.1', port: 1, others: [] };
export const api = await localApi({}, async () => ({ hosts: {}, site: {}, ledger: closedPort }));
for (const [name, content] of Object.entries(files)) writeFileSync(join(api.dir, name), JSON.stringify(content));
await api.addVm('db', { disks: [sharedDisk] });
await api.admin('PUT /v1/projects/shop', {});
await api.admin('PUT /v1/firewall/rule-sets/one', { allow: [] });

const { backend } = api;
Object.assign(backend, { temporal: async () => temporal, close: async () => undefined });
for (const name of ['offsite', 'vault']) {
  await addRepository(createClient({ backend, world, optionName: String }), name, join(api.dir, name),
    { keyFile: join(api.dir, `${name}.key`) });
}

const [ledger, keeping] = [await backend.ledger(), await backend.keeping()];
await api.admin('PUT /v1/templates/member', { spec: { memory: '1GiB', image: '/images/web.qcow2' } });
await api.admin('PUT /v1/dns/zones/example.net', { hook: 'hosted' });
const fixedSize = { template: 'member', min: 1, max: 1, warmUp: '1min', drain: '30s', shrinkAfter: '30min', every: '30s' };
export const putPool = (name: string, settings: object | null = fixedSize) => changeRecord(ledger, { of: 'pool', name },
  () => settings && { name, id: name, settings, mode: 'active', generation: 1, retryCount: 0 });
const hosts = await ledger.listHosts();
const group = { wanted: null, members: [{ id: 1, name: 'l1', address: 'a', role: 'voter', decides: true, behind: 0, silentForMs: 0 }] };
Object.assign(backend, {
  ledger: async () => Object.assign(Object.create(ledger), {
    listHosts: async () => hosts,
    // Records are the server's own state, which a client has no reason to write.
    propose: (events: Parameters<typeof ledger.propose>[0]) => (events[0]?.kind === 'set-record'
      ? ledger.propose(events) : recorded('propose', [{ accepted: true, changed: true }])(events)),
    proveOwner: async (vm: never) => ({ entry: await ledger.readVm(vm), tenure: null, lease: null, group: null }),
  }),
  keeping: async () => (
    { ...keeping, readGroup: async () => group, changeMembers: recorded('members', group), transferLead: recorded('lead', group),
      reconcile: recorded('reconcile', { restore: null, awaitedHosts: [], held: [] }) }),
  site: async () => ({ look: async () => ({ members: [], self: 'east', primary: 'east' }) }),
});
