/** A cluster as DNS sees it: a real API server and ledger, and the control worker's DNS steps. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { MockActivityEnvironment } from '@temporalio/testing';
import { DefaultLogger } from '@temporalio/worker';
import { pino } from 'pino';
import { expect, vi } from 'vitest';
import { createClient } from '../../client/novacron.ts';
import { addRepository } from '../../client/recovery/add-repository.ts';
import { TemporalSchedules } from '../../client/temporal/schedules.ts';
import type { DnsActivities } from '../../contracts/dns/activities.ts';
import type { NameStatus } from '../../contracts/dns/names.ts';
import { branchName } from '../../contracts/recovery/repository.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import type { OwnSite } from '../../contracts/sites/ownership.ts';
import { labZone, type NameServer } from '../../lab/dns/name-server.ts';
import { createPayloadKeys } from '../../lib/codec/payload-keys.ts';
import { openRepository } from '../../lib/repository/registry.ts';
import { dnsActivities, type DnsParts } from '../../runners/control/dns/activities.ts';
import { localApi } from '../api/local-api.ts';
import { spec as plainSpec } from '../cli/fake-world.ts';
import { fakeTemporal } from './fake-temporal.ts';

export const nameOf = (label: string): string => `${label}.${labZone}`;

export const namedSpec = (name: string, address: string, more: Partial<VmSpec> = {}): VmSpec => ({
  ...plainSpec, name, names: [nameOf(name)],
  nics: [{ name: 'eth0', segment: 'lab', macAddress: '52:54:00:00:00:01', address: `${address}/24` }], ...more,
} as VmSpec);

export const policyOf = (id: string, epoch: number) => ({
  repository: 'offsite', id, branch: branchName(epoch, 'a'), rpoMs: null, fencing: 'manual', group: null,
  applicationConsistentEveryMs: null,
});

export type DnsSite = Awaited<ReturnType<typeof dnsSite>>;

/** Sites with the same `folder` share a repository. */
export async function dnsSite(
  folder: string, dnsHooks: DnsParts['dnsHooks'] = {}, site: OwnSite | null = null,
) {
  const api = await localApi({}, async (dir) => {
    const path = join(dir, 'payload-keys.json');
    await createPayloadKeys(path, Date.now());
    return { payloadKeysPath: path };
  });
  const sentToTemporal: object[] = [];
  const backend = Object.assign(api.backend, { temporal: async () => fakeTemporal({}, sentToTemporal) });
  const world = { environment: {}, now: Date.now, randomText: () => 'abc123', sleep: async () => undefined };
  // Its maintenance is not part of these tests.
  vi.spyOn(TemporalSchedules.prototype, 'create').mockResolvedValue({ name: 'maintain', nextAtMs: [] } as never);
  await addRepository(createClient({ backend, world, optionName: String }), 'offsite', join(folder, 'store'),
    { keyFile: join(folder, 'store.key') });
  const ledger = api.ledger.as({ role: 'control', name: 'control' });
  const parts = { ...await backend.config(), ledger, dnsHooks, planHooks: {}, log: pino({ level: 'silent' }) };
  const steps = dnsActivities(parts, site);
  const step = (name: keyof DnsActivities, input: object = {}): Promise<any> =>
    new MockActivityEnvironment({}, { logger: new DefaultLogger('ERROR') }).run(steps[name], input as never);
  const propose = async (event: object) => expect((await ledger.propose([event as never])).filter(({ accepted }) => !accepted)).toEqual([]);
  return {
    api, ledger, step, propose, sentToTemporal,
    addZone: (server: NameServer, key: Parameters<NameServer['keyPath']>[0], more = {}) => api.admin(`PUT /v1/dns/zones/${labZone}`,
      { server: server.address, secretKey: readFileSync(server.keyPath(key), 'utf8'), ...more }),
    /** Updates a VM's names, and returns the first as `dns list` has it. */
    async update(vm: string, instances: object[] = []): Promise<NameStatus | undefined> {
      await step('updateNames', { vms: [vm], instances });
      return (await api.admin('GET /v1/dns')).body.names.find((one: NameStatus) => one.vm === vm);
    },
    async createProtected(spec: VmSpec): Promise<void> {
      const [vm, protection] = [spec.name, policyOf(spec.name, 1)];
      await api.addVm(vm, spec);
      await propose({ kind: 'protect', vm, epoch: 1, protection });
      await (await openRepository(parts, 'offsite')).createBranch({ vm, branch: protection.branch, epoch: 1, parent: null, details: {} });
    },
    /** Seals the branch of the epoch before, and records the recovery. */
    async recover(spec: VmSpec, epoch: number, place: object = { kind: 'recover', host: 'h1' }): Promise<void> {
      const [vm, store] = [spec.name, await openRepository(parts, 'offsite')];
      const [{ branch }, protection] = [policyOf(vm, epoch - 1), policyOf(vm, epoch)];
      expect(await store.seal({ vm, branch, seal: { successor: protection.branch, epoch, details: {} } })).toMatchObject({ won: true });
      await store.createBranch({ vm, branch: protection.branch, epoch, parent: null, details: {} });
      await propose({ ...place, vm, epoch, spec, protection, evidence: { kind: 'manual', statement: 'off' },
        point: { repository: 'offsite', vm, branch, sequence: 1 } });
    },
  };
}
