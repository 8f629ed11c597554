import { expect, it } from 'vitest';
import type { GossipedCapacity } from '../contracts/host-capacity.ts';
import { hostName } from '../contracts/identity.ts';
import type { HostView, Ledger } from '../contracts/ownership.ts';
import { evacuationSteps } from './evacuation-activities.ts';

const facts = { memoryBytes: 2 ** 34, segments: [], machineTypes: [], cpuFlags: [], features: [] };
const hosts = ['a', 'b'].map((name) =>
  ({ facts: { ...facts, name }, silentForMs: 0 }) as unknown as HostView);

it('asks hosts what they have heard before VMs are placed', async () => {
  const { surveyHost } = evacuationSteps({
    ledger: { listHosts: async () => hosts, listVms: async () => [] } as unknown as Ledger,
    commandMigration: async () => undefined, isWorkflowRunning: async () => false,
    hearHosts: async (asked) => [{ by: hostName('a'), heard: asked.slice(1).map(() => ({
      host: hostName('b'), isUp: true, room: { memoryFreeBytes: 1_000, ageMs: 5 } as GossipedCapacity })) }],
  });
  const survey = await surveyHost({ host: hostName('a') });
  expect(survey.hosts).toMatchObject([{ host: 'a' }, { host: 'b', memoryFreeBytes: 1_000 }]);
});

it.each([
  [true, 'migrate/db/r'], [false, null],
])('reports a cloud move only while its workflow runs: %s', async (isRunning, migration) => {
  const spec = { name: 'db', memoryBytes: 2 ** 30, vcpuCount: 1, boot: {}, disks: [], nics: [] };
  const entry = { vm: 'db', spec, owner: 'a', phase: 'owned', migration: null, previous: null,
    cloudMove: { migration: 'migrate/db/r', to: 'cloud:aws' } };
  const { surveyHost } = evacuationSteps({
    ledger: { listHosts: async () => hosts, listVms: async () => [entry] } as unknown as Ledger,
    commandMigration: async () => undefined, hearHosts: async () => [],
    isWorkflowRunning: async (id) => isRunning && id === 'migrate/db/r',
  });
  expect((await surveyHost({ host: hostName('a') })).vms).toMatchObject([{ vm: 'db', migration }]);
});
