/** Generated from the definitions: one input has one effect and one result in the CLI, the API and the client. */
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { runCommandLine } from '../../../cli/program.ts';
import type { Definition } from '../../../client/definition.ts';
import { readFields } from '../../../client/input/field.ts';
import { createClient } from '../../../client/novacron.ts';
import * as definitions from '../../../client/operations/index.ts';
import * as drillPlans from '../../../client/recovery/plans/drill-plan.ts';
import { parseRollOutInput } from '../../../contracts/rollout/input.ts';
import { api, putPool, world, writes } from './recording-cluster.ts';
import { alternatives, commandLine, fullInput, leastInput, requestOf } from './samples.ts';
import type { Input } from './samples.ts';

afterAll(() => api.close());

/** The recording cluster lacks what these need, so all entrances refuse their samples alike. */
const refusals: Record<string, string> = {
  deleteBranch: 'repository/no-point', deleteSnapshot: 'repository/no-point', forgetVm: 'ownership/refused',
  getHostResources: 'host/outdated', deleteImage: 'host/outdated', downloadImage: 'vm/image-refused',
  getEdgeHost: 'host/unknown', undoRetention: 'input/invalid', upgradeRepository: 'input/invalid', testEmail: 'email/unknown',
  getProposal: 'api/unknown', approveProposal: 'api/unknown', rejectProposal: 'api/unknown',
  getIncidentAudit: 'incident/unknown', getIncident: 'incident/unknown', acknowledgeIncident: 'incident/unknown', approveIncident: 'incident/unknown',
};

/** The API refuses these if they are malformed. The others look them up, since other tools may have chosen them. */
const lookedUp = (route: string, key: string): boolean => route.includes(`{${key}}`) && /name|drill|snapshot/.test(key);

/** The server keeps these, so they are put back before each entrance. */
const resets: Record<string, () => Promise<unknown>> = {
  createPool: () => putPool('fresh', null),
  ...Object.fromEntries(['setPool', 'pausePool', 'resumePool', 'retryPool', 'deletePool', 'getPool'].map((id) => [id, () => putPool('one')])),
  setRuleSet: () => api.admin('DELETE /v1/firewall/rule-sets/fresh'),
  setProjectNetwork: () => api.admin('PATCH /v1/projects/shop/network', { isolation: 'off', ranges: [], ruleSets: [] }),
  testEmail: () => api.admin('DELETE /v1/email'),
  createToken: () => api.admin('DELETE /v1/tokens/one'), revokeToken: () => api.token({ name: 'one', role: 'viewer' }),
};

const generatedIds = /\d{8}T\d{6}-[0-9a-f]{6}|[0-9a-f]{8}-[0-9a-f-]{27}/g;
const plain = (value: unknown): any => JSON.parse(JSON.stringify(value ?? null).replace(generatedIds, 'ID'));

/** A rollout's input keeps the caller's spelling, such as "50,100" for a list, which its workflow reads. */
const asRead = (effects: object[]): unknown => JSON.parse(JSON.stringify(effects),
  (_, value) => (typeof value?.change === 'string' ? parseRollOutInput(value, String) : value));

const config = await api.backend.config();
const backendFor = ({ runsIn }: Definition) =>
  ({ ...api.backend, config: async () => (runsIn === 'api' ? { ...config, api: { url: api.url } } : config) });
const contextFor = (definition: Definition) => createClient({ backend: backendFor(definition), world, optionName: String });

/** What an entrance has done. `enter` returns the code of its refusal, if any. */
async function observe(id: string, definition: Definition, enter: (ran: Promise<void>) => Promise<string | undefined>) {
  await resets[id]?.();
  writes.length = 0;
  const ran = Promise.withResolvers<void>();
  const { run } = definition;
  let seen: object | undefined;
  vi.spyOn(definition, 'run').mockImplementation(async (context, input) => {
    const result = await run(context, input);
    // The API pages, so it chooses the length of a history itself.
    const { limit: _, ...read } = readFields(context, definition.fields, input) as Input;
    // The API adds its caller and the VM's identity to a start.
    const effects = writes.map((one) => (one.taskQueue ? { ...one, memo: one.memo?.request, args: one.args[0] } : one));
    seen = plain(writes.length > 0 ? { effects: asRead(effects), result } : { read: { ...read, migration: undefined }, result });
    ran.resolve();
    return result;
  });
  const served = definition.runsIn === 'api' ? vi.spyOn(definition as any, 'read') : null;
  const code = await enter(ran.promise);
  if (served) seen = plain({ read: served.mock.results[0]?.value, writes });
  vi.restoreAllMocks();
  // A command that has started a run then fails with it, because nothing carries the run out.
  const hasStarted = definition.answer.kind === 'run' && seen !== undefined;
  return code === undefined || hasStarted ? { ...seen } : { code };
}

let requestCount = 0;

/** Returns the code of the refusal, if any. */
async function expectParity(id: string, definition: Definition, given: Input): Promise<string | undefined> {
  const { answer, fields, present = (result) => result, runsIn, resource } = definition;
  const input = JSON.parse(JSON.stringify({ ...given, ...(answer.kind === 'run' && 'request' in fields && { request: `k${requestCount += 1}` }) }));
  const about = JSON.stringify(input);
  let result: unknown;
  const ofClient = await observe(id, definition, () => (contextFor(definition).client.operations as any)[id](input)
    .then((value: unknown) => void (result = value), ({ code }: any) => code));
  let body: any;
  const ofApi = await observe(id, definition, async () => {
    const response = await api.admin(...requestOf(definition, input));
    body = response.body;
    expect(response.status, JSON.stringify(body)).toBeLessThan(500);
    return response.status < 300 ? undefined : body.code;
  });
  const { code } = ofClient as { code?: string };
  // The server shares this read between its callers, so only its answer is compared.
  if (id !== 'listProtections') expect(ofApi, `API ${about}`).toEqual(ofClient);
  if (code === undefined && runsIn === 'client') {
    const shown: any = await present(result as never, contextFor(definition));
    if (answer.kind === 'value') expect(plain(body)).toEqual(plain(answer.output.parse(shown)));
    if (answer.kind === 'list') expect(new Set(body.items)).toEqual(new Set(plain(answer.item.array().parse(shown))));
    if (answer.kind === 'run') {
      expect(plain(body.workflowId)).toBe(plain(shown.id));
      expect(writes[0].memo.actor).toBe('certificate:ann');
      if (resource === 'vm' || resource === 'points') expect(writes[0].args[1].expectedVm.vm).toBe('db');
    }
  }
  const argv = commandLine(id, definition, input);
  expect(argv === null, '`status` and `diff` show these').toBe(['listProtections', 'compareSpec'].includes(id));
  if (argv === null) return code;
  const ofCli = await observe(id, definition, async (ran) => {
    let text = '';
    await runCommandLine({ argv: [...argv, '--json'], world: {
      ...world, stdout: { write: (more: string) => { text += more; } }, stderr: { write: () => undefined },
      commandName: 'novacron', workingDirectory: api.dir, interrupted: ran, openBackend: () => backendFor(definition),
    } as never });
    return JSON.parse(text).failure?.code;
  });
  expect(ofCli, argv.join(' ')).toEqual(ofClient);
  return code;
}

it('starts a drill whose check cannot pass, as 0.2.0 did, unless it is strict', async () => {
  const finding = vi.spyOn(drillPlans, 'findImpossibleCheck').mockResolvedValue('db has no agent');
  onTestFinished(() => finding.mockRestore());
  const { plan } = leastInput('runDrill', definitions.runDrill);
  expect(await api.admin('POST /v1/drills', { plan }))
    .toMatchObject({ status: 202, body: { warnings: ['the drill will fail, as db has no agent'] } });
  expect(await api.admin('POST /v1/drills', { plan, strict: true })).toMatchObject({ status: 409 });
  const { drills } = contextFor(definitions.runDrill).client;
  expect(await drills.start(plan)).toMatch(/^drill\/shop/);
  await expect(drills.start(plan, { strict: true })).rejects.toMatchObject({ code: 'drill/check' });
});

const spoil = (value: unknown): unknown =>
  (Array.isArray(value) ? value.map(spoil) : typeof value === 'number' ? -1 : '!?');

describe.each(Object.entries<Definition>(definitions))('%s', (id, definition) => {
  const least = leastInput(id, definition);
  const full = fullInput(id, definition);

  it('does the same with the fewest fields and with all', async () => {
    expect(await expectParity(id, definition, least)).toBe(refusals[id]);
    if (Object.keys(full).length === Object.keys(least).length) return;
    expect(await expectParity(id, definition, full)).toBe(refusals[id]);
    for (const [key, more] of Object.entries(alternatives)) {
      if (key in full && full[key] === undefined) await expectParity(id, definition, { ...least, ...more });
    }
  });

  const spoilable = Object.keys(full).filter((key) => {
    const { flag } = definition.fields[key]!;
    const isTyped = flag ? !flag.isPath : new RegExp(`\\b${key}>`).test(definition.command ?? '');
    return isTyped && /string|number/.test(typeof [full[key]].flat()[0]) && !lookedUp(definition.route, key);
  });
  if (spoilable.length === 0) return;
  it('treats a bad value of each field alike', async () => {
    for (const key of spoilable) await expectParity(id, definition, { ...least, [key]: spoil(full[key]) });
  });
});
