/** Python's MCP client and the CLI against real API servers, ledger, Temporal and workflows. The hosts are made up. */
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { pino } from 'pino';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { certificateToken } from '../../client/api/api-caller.ts';
import { connectedBackend } from '../../client/connected-backend.ts';
import { hostName, vmName } from '../../contracts/identity.ts';
import { installationRoot, scriptPath } from '../../lib/installation.ts';
import { changeProposal } from '../../runners/api/assistants/records.ts';
import { apiConfig } from '../../runners/api/config.ts';
import { serveApi } from '../../runners/api/server.ts';
import { writeRecord, readRecords } from '../../client/ledger/records.ts';
import { assistantOf } from '../api/mcp-client.ts';
import { follow, sender, type Send } from '../api/requests.ts';
import { describeWith } from '../support/lab-needs.ts';
import { FakeDatacentre } from '../workflows/support/fake-datacentre.ts';
import { servedCluster } from '../workflows/support/served-cluster.ts';
import { allWorkers, devServerBench } from '../workflows/support/workbench.ts';

const run = promisify(execFile);
const python = join(installationRoot, '.cache/mcp-client/bin/python');
const patiently = { timeout: 90_000, interval: 250 };

describeWith('an assistant', existsSync(python) ? [] : ['Python\'s mcp, which `npm run test:long` installs'], () => {
  const stack = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), 'novacron-assistant-'));
  let centre: FakeDatacentre;
  let flag: string, secret: string;
  let one: Awaited<ReturnType<typeof start>>, two: typeof one;
  let admin: Send;

  async function start(name: string) {
    const backend = stack.adopt(connectedBackend({ flag, environment: {}, workingDirectory: '/' }), (own) => own.close());
    const config = apiConfig.parse({ operatorConfigPath: flag, stateDir: join(folder, name), listen: '127.0.0.1:0', mcp: { mode: 'propose' } });
    const server = stack.adopt(await serveApi({ config, backend, log: pino({ level: 'error' }), now: Date.now }), (own) => own.close());
    return { url: `http://127.0.0.1:${server.port}`, services: server.services };
  }
  const token = async (name: string, role: string): Promise<string> => (await admin('POST /v1/tokens', { name, role })).body.secret;
  const ask = async (mode: string, ...calls: [string, object][]) => JSON.parse((await run(python,
    [join(import.meta.dirname, 'assistant.py'), `${one.url}/mcp`, mode, JSON.stringify(calls)], { env: { NOVACRON_TOKEN: secret } })).stdout);
  const cli = async (...words: string[]) => (await run(process.execPath, [scriptPath('cli/main.ts'), '--config', join(folder, 'cli.json'), ...words])).stdout;
  const outcomeOf = async ({ id }: { id: string }) => (await admin(`GET /v1/proposals/${id}`)).body.outcome;
  const assistant = () => assistantOf(sender(one.url, secret));

  beforeAll(async () => {
    stack.defer(() => rmSync(folder, { recursive: true }));
    const { env, ...bench } = await devServerBench();
    if (env === null) throw new Error(`no Temporal: ${JSON.stringify(bench)}`);
    stack.defer(() => env.teardown());
    centre = await FakeDatacentre.open();
    const cluster = stack.adopt(await servedCluster(folder, centre), (own) => own.stopLedger());
    stack.adopt(await allWorkers({ env, centre }), (workers) => workers.stop());
    stack.defer(() => centre.close());
    flag = cluster.operatorConfig({ address: env.address, namespace: 'default', tls: null });
    [one, two] = [await start('one'), await start('two')];
    const operator = JSON.parse(readFileSync(flag, 'utf8'));
    writeFileSync(join(folder, 'cli.json'), JSON.stringify({ ...operator, api: { url: two.url } }));
    admin = sender(one.url, await certificateToken(operator.tls));
    secret = await token('assistant', 'viewer');
    for (const name of ['db', 'web']) {
      await centre.control.propose([{ kind: 'create', vm: vmName(name), host: hostName('host-a'), spec: centre.spec(name) }]);
      await follow(admin, await admin(`POST /v1/vms/${name}/start`));
    }
  });
  afterAll(() => stack.disposeAsync());

  it('reads the cluster and proposes a drain, which runs only after approval', async () => {
    const { version, tools, answers: [vms, proposal] } = await ask('auto',
      ['list_vms', { where: { state: 'running' } }], ['propose_drain_host', { host: 'host-a', reason: 'Its fan has failed.' }]);
    expect([version, tools.length, vms.count]).toEqual(['2026-07-28', 23, 2]);
    expect(proposal.plan).toEqual(['host-a takes no new VMs until it is uncordoned', 'host-a has 2 VMs, and other hosts can take 2',
      expect.stringMatching(/^db \(256 MiB\) migrates from host-a to host-[bc]$/), expect.stringMatching(/^web /)]);
    expect((await sender(one.url, secret)(`POST /v1/proposals/${proposal.id}/approve`)).status).toBe(403);
    const printed = [await cli('proposal', 'list'), await cli('proposal', 'show', proposal.id)];
    expect(printed[1]).toContain('runs: drainHost {"host":"host-a"}');
    expect((await admin('GET /v1/hosts/host-a')).body).toMatchObject({ cordoned: false, vms: ['db', 'web'] });
    expect((await admin('GET /v1/hosts/host-a/evacuation')).status).toBe(404);

    printed.push(await cli('proposal', 'approve', proposal.id));
    expect(printed[0]).toMatch(/Drain host-a +pending .* token:assistant/);
    expect(printed[2]).toContain('Drain host-a: approved by certificate:operator');
    await expect.poll(() => outcomeOf(proposal), patiently).toBe('succeeded');
    const after = await ask('legacy', ['get_host', { host: 'host-a' }], ['get_proposal', { proposal: proposal.id }], ['list_vms', {}]);
    expect(after).toMatchObject({ version: '2025-11-25', answers: [{ cordoned: true, vms: [] }, { decidedBy: 'certificate:operator' }, {}] });
    expect(after.answers[2].items.map(({ vm, host }: any) => `${vm} (256 MiB) migrates from host-a to ${host}`)).toEqual(proposal.plan.slice(2));
    expect(centre.switched.toSorted()).toEqual(['db', 'web']);
  });

  it('gets an answer from every tool that reads', async () => {
    const values: Record<string, string> = { vm: 'db', host: 'host-a', name: 'db', proposal: (await admin('GET /v1/proposals')).body.items[0].id };
    const failures: Record<string, string> = {};
    for (const { name, inputSchema: { required = [] }, annotations } of await assistant().tools()) {
      if (!annotations.readOnlyHint) continue;
      const { failure } = await assistant().call(name, Object.fromEntries(required.map((key: string) => [key, values[key]])));
      if (failure) failures[name] = failure.code;
    }
    expect(failures).toEqual({ get_incident: 'incident/unknown' });
  });

  it('starts, migrates and stops a VM once each, with two approvers on two servers', async () => {
    const secrets = [await token('ann', 'operator'), await token('bob', 'operator')];
    await centre.control.propose([{ kind: 'create', vm: vmName('cache'), host: hostName('host-b'), spec: centre.spec('cache') }]);
    // These hosts cannot boot a VM twice, so there is no reboot.
    for (const [tool, type] of [['start_vm', 'startVm'], ['migrate_vm', 'migrateVm'], ['stop_vm', 'stopVm']] as const) {
      const made = await assistant().propose(tool, { vm: 'cache' });
      const answers = await Promise.all(secrets.flatMap((own) => [one, two].map(({ url }) => sender(url, own)(`POST /v1/proposals/${made.id}/approve`))));
      expect(answers.map(({ body }) => body.code ?? body.state).toSorted()).toEqual(['proposal/closed', 'proposal/closed', 'started', 'started']);
      await expect.poll(() => outcomeOf(made), patiently).not.toBe('running');
      const { outcome, failure } = (await admin(`GET /v1/proposals/${made.id}`)).body;
      expect.soft({ outcome, failure }, tool).toEqual({ outcome: 'succeeded' });
      const records = await Promise.all([one, two].map(async ({ services: { audit } }) => audit.records(0, audit.size)));
      expect(records.flat().filter(({ action, outcome, detail }) => action === type && outcome === 'requested' && detail?.includes(made.id))).toHaveLength(1);
    }
  });

  it('does not drain VMs that have arrived since an approval that an outage has cut off', async () => {
    const made = await assistant().propose('drain_host', { host: 'host-c' });
    await changeProposal(one.services, made.id, (old) => ({ ...old, state: 'approved', decidedBy: 'certificate:operator' }));
    await centre.control.propose([{ kind: 'create', vm: vmName('late'), host: hostName('host-c'), spec: centre.spec('late') }]);
    expect((await admin(`POST /v1/proposals/${made.id}/approve`)).body.code).toBe('proposal/outdated');
    expect((await admin('GET /v1/hosts/host-c')).body.cordoned).toBe(false);
  });

  it('does not take up a cancelled drain again, if the server died before it could note the start', async () => {
    const { host } = (await admin('GET /v1/vms/db')).body;
    centre.copyMs = 120_000;
    const made = await assistant().propose('drain_host', { host });
    const { operationId } = (await admin(`POST /v1/proposals/${made.id}/approve`)).body;
    await expect.poll(async () => (await admin(`POST /v1/hosts/${host}/evacuation/cancel`)).status, patiently).toBe(200);
    await expect.poll(() => outcomeOf(made), patiently).toBe('cancelled');
    // The ledger as that death leaves it, once the key's claim has run out.
    await changeProposal(one.services, made.id, (old) => ({ ...old, state: 'approved', operationId: undefined }));
    const ledger = await one.services.backend.ledger();
    for (const { name, version } of (await readRecords(ledger, { of: 'idempotency-key' })).records) {
      await writeRecord(ledger, { of: 'idempotency-key', name, value: null, ifVersion: version });
    }
    const again = sender((await start('three')).url, await certificateToken((await one.services.backend.config()).tls));
    expect((await again(`POST /v1/proposals/${made.id}/approve`)).body).toMatchObject({ state: 'started', operationId, outcome: 'cancelled' });
  });
});
