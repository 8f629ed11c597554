/** Recoveries and drills without a plan file, on a real repository. A recorder stands for Temporal. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { strandedLines } from '../../cli/commands/recovery/stranded.ts';
import type { World } from '../../cli/context.ts';
import { runCommandLine } from '../../cli/program.ts';
import { TemporalSchedules } from '../../client/temporal/schedules.ts';
import { failureReport, type FailureCode } from '../../contracts/failures.ts';
import { encryptSecrets } from '../../lib/repository/registry.ts';
import { described, directoryRepository, openWriter, scratch } from '../repository/fixtures.ts';
import { fakeTemporal } from '../support/fake-temporal.ts';
import { hostOf, sharedDisk, spec } from '../cli/fake-world.ts';

const nowMs = Date.now();

/** h2 is silent. The newest point of each VM in `stored` is 90 s old. */
async function cluster(vms: Record<string, object>, stored = Object.keys(vms)) {
  const { repository, directory, access: { url, ...secrets } } = await directoryRepository();
  await Promise.all(stored.map(async (vm) => (await openWriter(repository, { vm }))
    .commit(described({ capturedAtMs: nowMs - 90_000, spec: { ...spec, nics: [{ segment: 'default' }] } as never, details: { host: 'h2' } }))));
  const entries = Object.entries(vms).map(([vm, more]) => ({
    vm, phase: 'owned', owner: 'h2', diskHolder: 'h2', desired: 'running', epoch: 1, lastStarted: 1, migration: null,
    spec: { ...spec, failover: 'manual' }, protection: { repository: 'offsite', id: vm, branch: 'main', rpoMs: 5_000, fencing: 'manual' }, ...more }));
  const repositories = ['offsite', 'vault'].map((name) => ({ name, url, secrets: encryptSecrets(secrets, null) }));
  const ledger = {
    readVm: async (vm: string) => entries.find((one) => one.vm === vm) ?? null, listVms: async () => entries, readReports: async () => [],
    listHosts: async () => [hostOf('h1'), { ...hostOf('h2'), silentForMs: 60_000 }], listRepositories: async () => repositories,
  };
  const [starts, folder, never] = [[] as any[], scratch(), new Promise(() => undefined)];
  /** As in the workflow, one VM's `refusal` ends the run before any change. */
  const result = (id: string) => {
    const rows = starts.find(({ workflowId }) => workflowId === id).args[0].plan.vms.map(({ name }: any) => {
      const { refusal, row } = (vms[name] ?? {}) as { refusal?: FailureCode; row?: object };
      return { vm: name, survey: null, fencing: null, state: 'unchanged', host: null, reused: null, achievedRtoMs: null,
        failure: refusal ? failureReport(refusal, 'the cause') : null, ...row };
    });
    return { rows: rows.some(({ failure, host }: any) => failure ?? host) ? rows : [], failure: null };
  };
  const temporal = fakeTemporal({ result, query: () => [], list: () => [] }, starts);
  const backend = { ledger: async () => ledger, temporal: async () => temporal, close: async () => undefined,
    config: async () => ({ payloadKeysPath: null, temporal: { uiUrl: null } }) };
  const run = async (line: string) => {
    let text = '';
    const sink = { write: (more: string) => { text += more; }, columns: null };
    const exitCode = await runCommandLine({ argv: line.split(' '), world: {
      stdout: sink, stderr: sink, commandName: 'novacron', environment: {}, workingDirectory: folder, interrupted: never,
      sleep: () => never, now: () => nowMs, randomText: () => 'a1', openBackend: () => backend } as unknown as World });
    return { exitCode, text, inputs: starts.splice(0).map(({ args }) => args[0]) };
  };
  return { run, folder, directory };
}

const refused = (text: string) => ({ exitCode: 2, inputs: [], text: expect.stringContaining(text) });

it('recovers a VM by its name, with no more consent than was given, unless a file has that name', async () => {
  const { run, folder } = await cluster({ web: {}, db: {} });
  mkdirSync(join(folder, 'web'));
  expect((await run('recover web')).inputs).toMatchObject(
    [{ fence: null, acceptLoss: false, hostDestroyed: false, plan: { repository: 'offsite', vms: [{ name: 'web' }] } }]);
  writeFileSync(join(folder, 'db'), '{name: shop, repository: vault, vms: [{name: other}]}');
  expect((await run('recover db')).inputs).toMatchObject([{ plan: { name: 'shop' } }]);
  expect((await run('recover db,')).inputs).toMatchObject([{ plan: { name: 'db' } }]);
});

it('prints "healthy" only for a VM that has passed a check', async () => {
  const after = (...checks: object[]) => ({ row: { state: 'healthy', host: 'h1', checks } });
  const { run } = await cluster({ web: after(), db: after({ passed: true }) });
  expect((await run('recover db,web')).text).toMatch(/db .*healthy on h1\nweb .*running on h1/);
  expect(JSON.parse((await run('recover web --json')).text).vms).toMatchObject([{ state: 'healthy' }]);
});

it('refuses what it cannot mean', async () => {
  const { run } = await cluster({ here: { owner: 'h1' }, bare: { protection: undefined } }, ['here', 'far']);
  for (const [line, text] of Object.entries({
    'recover here': 'h1 is not lost', 'recover --host h1': 'h1 is not lost', 'recover bare': 'bare is not protected',
    'recover wbe': 'no VM wbe', 'recover': 'a plan file', 'recover here --host h2': 'either', 'recover plan.yaml': 'ENOENT',
    'recover far': 'choose one with --from', 'drill plan.yaml --tcp 22': '--tcp does not go with a plan file',
  })) expect(await run(line), line).toMatchObject(refused(text));
  expect((await run('recover far --from vault')).inputs).toMatchObject([{ plan: { repository: 'vault' } }]);
});

it('recovers a host from each repository, continues a half-done recovery, and names what it leaves', async () => {
  const { run } = await cluster({
    web: {}, db: { protection: { repository: 'vault', id: 'db', branch: 'main' } }, here: { owner: 'h1' },
    half: { owner: 'h1', desired: 'stopped', lastStarted: 0, recovery: {} },
    off: { desired: 'stopped' }, bare: { protection: undefined }, fresh: {}, shared: { spec: { ...spec, disks: [sharedDisk] } },
  }, ['web', 'db', 'off', 'half']);
  const { exitCode, text, inputs } = await run('recover --host h2 --fence off --yes');
  expect(inputs.map(({ plan }) => `${plan.repository} ${plan.vms.map(({ name }: any) => name)}`).sort()).toEqual(['offsite half,web', 'vault db']);
  expect(inputs[0].plan.name).not.toBe(inputs[1].plan.name);
  expect(text).toMatch(/bare .*not protected[^]*fresh .*no point[^]*off .*stopped[^]*shared .*novacron failover shared/);
  expect(exitCode).toBe(4);
  expect((await run('recover --host h2 --print-plan')).text).toMatch(/^--- # .*file of its own/m);
  expect(strandedLines(JSON.parse((await run('vm stranded --json')).text).vms).join('\n'))
    .toMatch(/2 to recover: novacron recover --host h2 --fence.*\n.*1 to fail over: .* h2 --fence.*\n.*2 without/);
});

it('recovers the rest when one VM already runs, or has an unreadable point', async () => {
  const { run } = await cluster({
    web: {}, here: { owner: 'h1' },
    half: { owner: 'h1', lastStarted: 0, recovery: {}, protection: { repository: 'gone', id: 'half', branch: 'main' } },
  }, ['web', 'here']);
  const inputs = [{ plan: { vms: [{ name: 'web' }] } }];
  expect(await run('recover here,web --fence off --yes'))
    .toMatchObject({ exitCode: 0, inputs, text: expect.stringContaining('here is left out') });
  expect(await run('recover --host h2 --fence off --yes'))
    .toMatchObject({ exitCode: 4, inputs, text: expect.stringContaining('half is left out') });
});

it('recovers a host without a refused VM and its consistency group, but not a list of VMs', async () => {
  const member = (id: string) => ({ protection: { repository: 'offsite', id, branch: 'main', group: 'shop' } });
  const { run } = await cluster({ web: {}, app: member('app'), db: { ...member('db'), refusal: 'preflight/memory' } });
  const { exitCode, text, inputs } = await run('recover --host h2 --fence off --yes --request once');
  expect(inputs.map(({ plan }) => plan.vms.map(({ name }: any) => name))).toEqual([['app', 'db', 'web'], ['web']]);
  expect(text).toMatch(/app is left out: .*together with db[^]*db is left out: .*the cause/);
  expect(exitCode).toBe(4);
  expect(await run('recover db,web --fence off --yes')).toMatchObject({ exitCode: 3, inputs: [{}] });
});

it('leaves out a repository whose VMs are all refused', async () => {
  const { run } = await cluster({ web: {}, db: { protection: { repository: 'vault', id: 'db', branch: 'main' }, refusal: 'repository/unreachable' } });
  expect(await run('recover --host h2 --fence off --yes')).toMatchObject({ exitCode: 4, text: expect.stringContaining('db is left out') });
});

it.each(['recovery/alive', 'recovery/unfenced', 'recovery/claimed', 'migration/cancelled'])('stops the whole plan at %s', async (refusal) => {
  const { run } = await cluster({ web: {}, db: { refusal } });
  expect(await run('recover --host h2 --fence off --yes')).toMatchObject({ inputs: [{}], text: expect.stringContaining(refusal) });
});

it('recovers a VM on shared volumes only if its repository is named, because a failover loses nothing', async () => {
  const { run } = await cluster({ web: {}, shared: { spec: { ...spec, disks: [sharedDisk] } } });
  expect(await run('recover shared --yes')).toMatchObject(refused('novacron failover shared'));
  expect(await run('recover shared,web --yes')).toMatchObject({ exitCode: 4, inputs: [{ plan: { vms: [{ name: 'web' }] } }] });
  expect((await run('recover shared --from offsite --yes')).inputs).toHaveLength(1);
});

it('offers the recovery with the age of the newest point, also while the store is away', async () => {
  const { run, directory } = await cluster({ web: {} });
  for (const line of ['why web', 'failover web', 'vm stranded']) {
    const { text } = await run(line);
    expect(text, line).toMatch(/1 min 30 s old[^]*novacron recover web --fence/);
    expect(text, line).not.toContain('unknown');
  }
  expect((await run('vm show web')).text).not.toContain('no other host');
  rmSync(directory, { recursive: true });
  expect((await run('why web')).text).toMatch(/could not be read[^]*novacron recover web/);
});

it('drills a VM by its name, and refuses a check that cannot pass before anything boots', async () => {
  const { run, folder } = await cluster({ web: {} });
  expect((await run('drill web --console ready')).inputs).toMatchObject([{ plan: { vms: [{ name: 'web', checks: [{ console: 'ready' }] }] } }]);
  const write = (check: string) => writeFileSync(join(folder, 'p.yaml'), `{name: p, repository: offsite, vms: [{name: web, checks: [${check}]}]}`);
  write('{http: {}}');
  // As in 0.2.0, which ran such a drill until it failed.
  expect(await run('drill run p.yaml'))
    .toMatchObject({ inputs: [{}], text: expect.stringMatching(/warning: the drill will fail.*has no fixed address/) });
  const failed = (text: string) => ({ ...refused(text), exitCode: 4 });
  for (const line of ['drill run p.yaml --strict', 'drill web --tcp 22']) {
    expect(await run(line), line).toMatchObject(failed('has no fixed address'));
  }
  expect(await run('drill web --agent')).toMatchObject(failed('guestAgent'));
  vi.spyOn(TemporalSchedules.prototype, 'create')
    .mockImplementationOnce(async (one) => ({ ...one, when: 'hourly', nextAtMs: [], firings: [] }) as never);
  expect(await run('schedule create drill p.yaml --every 1h'))
    .toMatchObject({ exitCode: 0, text: expect.stringMatching(/every firing will fail.*has no fixed address/) });
  expect((await run('recover p.yaml')).inputs).toHaveLength(1);
  write('{tcp: 22, address: 192.0.2.7}');
  expect((await run('drill run p.yaml')).inputs).toHaveLength(1);
});
