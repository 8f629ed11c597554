/** What members may do with their own VMs, on a real repository that also holds another's points. */
import { expect, it, onTestFinished } from 'vitest';
import { auditedInput } from '../../contracts/api/audit.ts';
import { CodedError } from '../../contracts/failures.ts';
import { vmName } from '../../contracts/identity.ts';
import { defaultRetention } from '../../contracts/recovery/repository.ts';
import { encryptSecrets } from '../../lib/repository/registry.ts';
import { keepSnapshot } from '../../lib/repository/snapshots.ts';
import { spec } from '../cli/fake-world.ts';
import { commitWrite, directoryRepository, openWriter } from '../repository/fixtures.ts';
import { localApi } from './local-api.ts';
import { sender } from './requests.ts';

/** A request that passes every check ends where its workflow would start. */
const passed = 503;

async function shopWithVm() {
  const api = await localApi();
  onTestFinished(api.close);
  await api.admin('PUT /v1/projects/shop', { segments: ['lab'] });
  await api.addVm('db', { project: 'shop', nics: spec.nics });
  return { api, member: sender(api.url, await api.token({ role: 'operator', project: 'shop' })) };
}

it('lets members read logs, and edit only what they could choose at creation or grow', async () => {
  const { api, member } = await shopWithVm();
  expect((await member('GET /v1/vms/db/logs')).status).toBe(passed);
  const own = { memory: '2G', vcpuCount: 4, 'disks.data.size': '2G', 'nics.eth0.segment': 'lab', 'nics.eth0.address': 'dhcp' };
  expect((await member('PATCH /v1/vms/db', { changes: own })).body).toMatchObject({ status: 403, detail: expect.stringContaining('no disk quota') });
  await api.admin('PUT /v1/projects/shop', { segments: ['lab'], quota: { diskBytes: 2 ** 40 } });
  expect((await member('PATCH /v1/vms/db', { changes: own })).status).toBe(passed);
  const junk = Object.fromEntries(Array.from({ length: 50 }, (_, at) => [`field${at}`, '\u0001'.repeat(50)]));
  expect(JSON.stringify(auditedInput({ vm: 'db', changes: junk })).length).toBeLessThan(1_100);
  for (const field of [
    'disks.more.sourceImage', 'disks.more.size', 'disks.data', 'disks.data.limits', 'disks.data.volume.name',
    'nics.eth0', 'nics.eth1.segment', 'nics.eth0.macAddress', 'nics.eth0.furtherMacAddresses', 'nics.eth0.limits.send',
    'boot.commandLine', 'cpuFlags', 'machineType', 'uuid',
  ]) {
    const changes = { memory: '2G', [field]: null };
    expect((await member('PATCH /v1/vms/db', { changes })).body)
      .toMatchObject({ status: 403, detail: `changing ${field} needs a cluster-wide role` });
    expect((await api.admin('PATCH /v1/vms/db', { changes })).status).toBe(passed);
  }
}, 120_000);

it('gives members the points of their VM, and none of an earlier VM of its name', async () => {
  const { api, member } = await shopWithVm();
  const { repository, access: { url, ...secrets } } = await directoryRepository();
  for (const branch of ['earlier', 'own']) {
    const point = await commitWrite(await openWriter(repository, { branch }), 0, Buffer.alloc(1 << 20, branch));
    await keepSnapshot(repository, point, branch);
  }
  await api.ledger.as({ role: 'operator', name: 'ann' }).propose([{ kind: 'add-repository', repository: {
    name: 'offsite', url, region: null, endpoint: null, retention: [...defaultRetention], secrets: encryptSecrets(secrets, null) } }]);
  const branches = async (send: typeof member, list: string) =>
    (await send(`GET /v1/vms/db/${list}`)).body.items.map(({ branch }: any) => branch);
  expect([await branches(member, 'points'), await branches(member, 'snapshots?from=offsite')]).toEqual([[], []]);

  await api.ledger.as({ role: 'control', name: 'control' }).propose([{ kind: 'protect', vm: vmName('db'), epoch: 1, protection: {
    repository: 'offsite', id: 'db', branch: 'own', rpoMs: null, fencing: 'manual', group: null, applicationConsistentEveryMs: null } }]);
  expect([await branches(member, 'points'), await branches(member, 'snapshots')]).toEqual([['own'], ['own']]);
  expect(await branches(api.admin, 'snapshots')).toEqual(['own', 'earlier']);

  const started: any[] = [];
  const start = async (_: string, { args }: any) => {
    started.push(args[0]);
    throw new CodedError('temporal/unreachable', 'not part of this test');
  };
  Object.assign(api.server.services.backend, { temporal: async () => ({ workflow: { start, list: () => [] } }) });
  const restore = async (more: object) => (await member('POST /v1/vms/db/restore', { replace: true, ...more })).status;
  const [, first] = (await api.admin('GET /v1/vms/db/points')).body.items;
  for (const point of ['earlier/1', 'snapshot:earlier', new Date(first.capturedAtMs).toISOString()]) {
    expect(await restore({ point }), point).toBe(404);
  }
  expect([await restore({ as: 'copy' }), await restore({ from: 'other' }), await restore({ point: 'soon' })]).toEqual([403, 403, 400]);
  expect((await member('POST /v1/vms/db/snapshots/earlier/revert')).status).toBe(404);
  expect((await member('DELETE /v1/vms/db/snapshots/earlier')).status).toBe(404);
  expect(started).toEqual([]);

  const [own] = (await member('GET /v1/vms/db/points')).body.items;
  for (const point of ['latest', 'snapshot:own', `own/${own.sequence}`, '0s ago']) await restore({ point });
  await member('POST /v1/vms/db/snapshots/own/revert');
  await member('POST /v1/vms/db/snapshots', { name: 'next' });
  expect(started.map(({ point, snapshot }) => point ?? snapshot))
    .toEqual([...Array(4).fill(`own/${own.sequence}`), 'own', 'next']);
  expect((await member('DELETE /v1/vms/db/snapshots/own')).status).toBe(200);
  expect(await branches(api.admin, 'snapshots')).toEqual(['earlier']);
}, 120_000);
