/** Projects against each other, through the API, a real Temporal server and the real workflows. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Worker } from '@temporalio/worker';
import { pino } from 'pino';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { certificateToken } from '../../client/api/api-caller.ts';
import { connectedBackend } from '../../client/connected-backend.ts';
import { runWorkflow } from '../../client/temporal/runs.ts';
import { hardwareFeature } from '../../contracts/guest/hardware.ts';
import { hostName, hostTaskQueue, vmName, type HostName } from '../../contracts/identity.ts';
import type { HostView } from '../../contracts/ownership.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { apiConfig } from '../../runners/api/config.ts';
import { serveApi, type ApiServer } from '../../runners/api/server.ts';
import { follow, sender, type Answer, type Send } from '../api/requests.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { servedCluster, type ServedCluster } from './support/served-cluster.ts';
import { allWorkers, controlWorker, devServerBench, hostWorker } from './support/workbench.ts';
import type { Running } from './support/workbench.ts';

const bench = await devServerBench();
if (bench.env === null) console.warn(`skipped: tests on a real server need ${bench.missing}`);

describe.skipIf(bench.env === null)('two projects', () => {
  const env = bench.env!;
  const folder = mkdtempSync(join(tmpdir(), 'novacron-access-'));
  const patiently = { timeout: 60_000, interval: 250 };
  let centre: FakeDatacentre;
  let cluster: ServedCluster;
  let workers: Running;
  let server: ApiServer;
  let admin: Send, shop: Send, colleague: Send, bank: Send;

  const ended = async (send: Send, accepted: Answer) => (await follow(send, accepted)).at(-1);
  const done = async (send: Send, ...request: Parameters<Send>) => ended(send, await send(...request));
  const direct = (type: string, workflowId: string, input: object) =>
    runWorkflow<any>(env.client, { type, workflowId, input });

  async function addVm(name: string, project: string, more: Partial<VmSpec> = {}, host = hostName('host-a')) {
    const spec = { ...centre.spec(name), project, ...more };
    expect(await centre.control.propose([{ kind: 'create', vm: vmName(name), host, spec }]))
      .toMatchObject([{ accepted: true }]);
  }
  async function runningVm(name: string, project: string) {
    await addVm(name, project);
    expect(await done(admin, `POST /v1/vms/${name}/start`)).toMatchObject({ state: 'succeeded' });
  }
  /** Gives a stopped VM's name to a new VM. */
  async function replace(name: string, project: string, host?: HostName) {
    const { vm, epoch } = (await centre.entry(vmName(name)))!;
    expect(await centre.control.propose([{ kind: 'delete', vm, epoch }])).toMatchObject([{ accepted: true }]);
    await addVm(name, project, {}, host);
  }
  const copying = (vm: string) => expect.poll(
    () => [...centre.sessions.keys()].some((id) => id.startsWith(`migrate/${vm}/`)), patiently).toBe(true);

  beforeAll(async () => {
    centre = await FakeDatacentre.open();
    cluster = await servedCluster(folder, centre);
    workers = await allWorkers({ env, centre });
    const flag = cluster.operatorConfig({ address: env.address, namespace: 'default', tls: null });
    const backend = connectedBackend({ flag, environment: {}, workingDirectory: '/' });
    const config = apiConfig.parse({
      operatorConfigPath: flag, stateDir: join(folder, 'api'), listen: '127.0.0.1:0', requestsPerSecond: 10_000 });
    server = await serveApi({ config, backend, log: pino({ level: 'silent' }), now: Date.now });
    const url = `http://127.0.0.1:${server.port}`;
    const token = async (send: Send, fields: object) =>
      sender(url, (await send('POST /v1/tokens', fields)).body.secret);
    admin = await token(sender(url, await certificateToken((await backend.config()).tls)), { name: 'root', role: 'admin' });
    await admin('PUT /v1/templates/small', { spec: centre.spec('small') });
    for (const project of ['shop', 'bank']) {
      await admin(`PUT /v1/projects/${project}`, { segments: ['lab'], templates: ['small'] });
    }
    const member = (name: string, project = name) => token(admin, { name, role: 'operator', project });
    [shop, colleague, bank] = [await member('shop'), await member('colleague', 'shop'), await member('bank')];
  });
  afterEach(() => { centre.copyMs = 50; });
  afterAll(async () => {
    await server.close();
    await server.services.backend.close();
    await centre.close();
    await workers.stop();
    await cluster.stopLedger();
    await env.teardown();
    rmSync(folder, { recursive: true });
  });

  it('decides on the migration that an id leads to, not on a VM of that name', async () => {
    await runningVm('payroll', 'bank');
    await addVm('ticket-42', 'shop');
    centre.copyMs = 120_000;
    const outcome = direct('migrateVm', 'ticket-42', { vm: 'payroll', target: 'host-b' });
    await copying('payroll');
    const statuses = [(await shop('GET /v1/migrations/ticket-42')).status, (await bank('GET /v1/migrations/ticket-42')).status,
      (await shop('POST /v1/migrations/ticket-42/cancel')).status];
    await admin('POST /v1/migrations/ticket-42/cancel');
    expect(await outcome).toMatchObject({ kind: 'cancelled' });
    expect(statuses).toEqual([403, 200, 403]);
  });

  it('shows a new VM none of the migrations of an earlier VM of its name', async () => {
    await runningVm('reused', 'bank');
    await direct('migrateVm', 'migrate/reused/one', { vm: 'reused', target: 'host-b', request: 'one' });
    await expect.poll(async () => (await bank('GET /v1/migrations?vm=reused')).body.items, patiently)
      .toMatchObject([{ outcome: 'completed' }]);
    await done(bank, 'POST /v1/vms/reused/stop');
    await replace('reused', 'shop');
    expect((await shop('GET /v1/migrations?vm=reused')).body.items).toEqual([]);
    expect((await shop('GET /v1/migrations/migrate%2Freused%2Fone')).status).toBe(403);
  });

  it('keeps a step that waited for its host from a later VM of the name', async () => {
    const [{ facts, publicKeyPem }] = await centre.control.listHosts() as [HostView];
    const host = hostName('host-late');
    await centre.control.propose([{ kind: 'join-host', publicKeyPem, facts: { ...facts, name: host } }]);
    await addVm('queued', 'shop', {}, host);
    const accepted = await shop('POST /v1/vms/queued/stop', {}, { 'idempotency-key': 'late' });
    const run = env.client.workflow.getHandle('stop/queued/late');
    await expect.poll(async () => (await run.describe()).raw.pendingActivities?.[0]?.activityType?.name, patiently)
      .toBe('stopVm');
    await replace('queued', 'bank', host);
    const stops = () => centre.calls.filter((call) => call.includes('stopVm') && call.includes(host));
    workers.add(await hostWorker({ env, centre }, host));
    expect(await ended(shop, accepted)).toMatchObject({ state: 'failed', failure: { code: 'vm/unknown' } });
    expect(stops()).toEqual([]);
    expect(await done(bank, 'POST /v1/vms/queued/stop')).toMatchObject({ state: 'succeeded' });
    expect(stops()).toHaveLength(1);
  });

  it('lets members steer the migrations of their project, but not an admin\'s', async () => {
    await runningVm('cart', 'shop');
    centre.copyMs = 120_000;
    const accepted = await admin('POST /v1/vms/cart/migrate', { to: 'host-b' });
    await copying('cart');
    const answers = [await shop('GET /v1/migrations/cart'), await shop('PATCH /v1/migrations/cart', { bandwidth: '1MB/s' })];
    for (const word of ['pause', 'resume', 'post-copy', 'cancel']) answers.push(await shop(`POST /v1/migrations/cart/${word}`));
    await admin('POST /v1/migrations/cart/cancel');
    await ended(admin, accepted);
    expect(answers.map(({ status }) => status)).toEqual([200, 403, 403, 403, 403, 403]);
    const own = await shop('POST /v1/vms/cart/migrate', { to: 'host-b' }, { 'idempotency-key': 'own' });
    expect((await colleague('POST /v1/migrations/migrate%2Fcart%2Fown/cancel')).status).toBe(200);
    expect(await ended(shop, own)).toMatchObject({ state: 'cancelled' });
  });

  it('refuses an idempotency key that another identity, or another VM of that name, has used', async () => {
    await runningVm('till', 'shop');
    const stop = (send: Send) => send('POST /v1/vms/till/stop', {}, { 'idempotency-key': 'nightly' });
    const first = await stop(shop);
    await ended(shop, first);
    expect((await stop(colleague)).body).toMatchObject({ status: 422, code: 'api/key-reused' });
    expect((await stop(shop)).body.id).toBe(first.body.id);
    await replace('till', 'shop');
    await server.services.idempotencyKeys.dropExpired(Infinity);
    expect((await stop(shop)).status).toBe(422);
  });

  it('answers a key alike on a second server, also when both get it at once', async () => {
    await runningVm('twice', 'shop');
    const { backend, config, log, now } = server.services;
    const second = await serveApi({ backend, log, now, config: { ...config, stateDir: join(folder, 'second-api') } });
    const { secret } = (await admin('POST /v1/tokens', { name: 'twice', role: 'operator' })).body;
    const [one, two] = [server, second].map(({ port }) => sender(`http://127.0.0.1:${port}`, secret)) as [Send, Send];
    const key = { 'idempotency-key': 'both' };
    const answers = await Promise.all([one, two].map((send) => send('POST /v1/vms/twice/stop', {}, key)));
    const reused = await Promise.all([one, two].map((send) => send('POST /v1/vms/twice/start', {}, key)));
    await second.close();
    expect(answers).toMatchObject([{ status: 202 }, { status: 202, body: { id: answers[0]!.body.id } }]);
    expect(reused).toMatchObject([{ status: 422 }, { status: 422 }]);
    await ended(one, answers[0]!);
  });

  it('names no VM or host of another project in a refusal', async () => {
    const nics = [{ name: 'eth0', macAddress: '52:54:00:00:00:09', address: '198.18.1.201/24', segment: 'lab' }];
    await addVm('secret-db', 'bank', { nics });
    await admin('PUT /v1/templates/small', { spec: { ...centre.spec('small'), nics: undefined } });
    const create = async (send: Send, project: string, fields: object) =>
      (await done(send, `POST /v1/projects/${project}/vms`, { template: 'small', ...fields })).failure;
    expect(await create(shop, 'shop', { name: 'secret-db' })).toMatchObject({ code: 'vm/exists', detail: 'secret-db' });
    const taken = { name: 'second', address: '198.18.1.201/24' };
    expect((await create(shop, 'shop', taken)).detail).toBe('a VM outside the project has address 198.18.1.201 on lab');
    expect((await create(bank, 'bank', taken)).detail).toMatch(/^the VM secret-db has/);
  });

  it('shows a project what others did to its VMs', async () => {
    await runningVm('blog', 'shop');
    await direct('migrateVm', 'migrate/blog/drain', { vm: 'blog', target: 'host-b', request: 'drain' });
    await direct('stopVm', 'by-hand', { vm: 'blog' });
    const events = async (send: Send) => (await send('GET /v1/events')).body.items
      .filter(({ input }: any) => input.vm === 'blog').map(({ action }: any) => action).toSorted();
    await expect.poll(() => events(shop), patiently).toEqual(['migrateVm', 'startVm', 'stopVm']);
    await direct('deleteVm', 'by-hand-too', { vm: 'blog' });
    await expect.poll(() => events(shop), patiently).toContain('deleteVm');
    expect(await events(bank)).toEqual([]);
    expect((await admin('GET /v1/audit?action=migrateVm')).body.items).toContainEqual(expect.objectContaining(
      { workflowId: 'migrate/blog/drain', project: 'shop', changes: [{ field: 'host', from: 'host-a', to: 'host-b' }] }));
  });

  it('keeps a member\'s edit within the project, and records its old and new values', async () => {
    const [{ facts, publicKeyPem }] = await centre.control.listHosts() as [HostView];
    const host = hostName('host-d');
    await centre.control.propose([{ kind: 'join-host', publicKeyPem,
      facts: { ...facts, name: host, segments: ['lab', 'storage'], features: [hardwareFeature] } }]);
    workers.add(await Worker.create({ connection: env.nativeConnection, taskQueue: hostTaskQueue(host),
      activities: { prepareEdit: async () => undefined, applyEdit: async () => undefined } }));
    await admin('PUT /v1/projects/tiny', { segments: ['lab'], quota: { memoryBytes: 2 ** 29 } });
    const card = (octet: number) => [{ name: 'eth0', macAddress: `52:54:00:00:00:${octet}`, address: `198.18.1.${octet}/24`, segment: 'lab' }];
    await addVm('vault', 'bank', { nics: card(21) });
    await addVm('grown', 'tiny', { nics: card(22) }, host);
    const member = sender(`http://127.0.0.1:${server.port}`,
      (await admin('POST /v1/tokens', { name: 'tiny', role: 'operator', project: 'tiny' })).body.secret);
    const edit = (changes: object) => done(member, 'PATCH /v1/vms/grown', { changes });
    const refused = await Promise.all(
      [{ memory: '1GiB' }, { 'nics.eth0.segment': 'storage' }, { 'nics.eth0.address': '198.18.1.21/24' }].map(edit));
    expect(refused.map(({ failure }) => failure?.code)).toEqual(['project/refused', 'project/refused', 'preflight/address-taken']);
    const { workflowId } = await edit({ memory: '512MiB' });
    await expect.poll(async () => (await admin('GET /v1/audit?action=editVm')).body.items, patiently)
      .toContainEqual(expect.objectContaining({ workflowId, via: 'workflow', actor: 'token:tiny', project: 'tiny',
        changes: [{ field: 'memoryBytes', from: `${2 ** 28}`, to: `${2 ** 29}` }] }));
  });

  it('leaves a VM alone that got its name while the request waited for a worker', async () => {
    const requests = [
      ['POST /v1/vms/w0/start', 'bank'], ['DELETE /v1/vms/w1', 'bank'], ['POST /v1/vms/w2/migrate', 'bank'],
      ['POST /v1/vms/w3/backup', 'bank'], ['DELETE /v1/vms/w4', 'shop'],
    ] as const;
    for (const at of requests.keys()) await addVm(`w${at}`, 'shop');
    await workers.stop();
    const accepted: Answer[] = [];
    for (const [at, [route, project]] of requests.entries()) {
      accepted.push(await shop(route, route.endsWith('migrate') ? { to: 'host-b' } : undefined));
      await replace(`w${at}`, project);
    }
    const before = await centre.control.listVms();
    workers.add(await controlWorker({ env, centre }));
    expect(await Promise.all(accepted.map((one) => ended(shop, one))))
      .toMatchObject(requests.map(() => ({ state: 'failed', failure: { code: 'vm/unknown' } })));
    expect(await centre.control.listVms()).toEqual(before);
  });
});
