/** Prices, budgets and reports through the CLI and the API, with a real server and ledger. */
import { afterAll, expect, it } from 'vitest';
import { runCommandLine } from '../../cli/program.ts';
import { monthAt } from '../../contracts/chargeback/report.ts';
import { gib } from '../../contracts/units.ts';
import { oversizedOf } from '../../runners/api/chargeback/oversized.ts';
import { freePort } from '../../runners/free-port.ts';
import { localApi } from '../api/local-api.ts';
import { sender } from '../api/requests.ts';
import { avoidMonthEnd } from './month-end.ts';
import { entryOf, price } from './stage.ts';

await avoidMonthEnd(2);
const metricsPort = await freePort();
const api = await localApi({ metrics: `127.0.0.1:${metricsPort}` });
afterAll(() => api.close());
const config = { ...await api.backend.config(), api: { url: api.url } };

async function novacron(words: string) {
  const [out, err] = [[] as string[], [] as string[]];
  const code = await runCommandLine({ argv: words.split(' '), world: {
    environment: {}, now: Date.now, stdout: { write: (text: string) => out.push(text) }, stderr: { write: (text: string) => err.push(text) },
    commandName: 'novacron', workingDirectory: api.dir, interrupted: new Promise(() => undefined),
    openBackend: () => ({ ...api.backend, config: async () => config, close: async () => undefined }),
  } as never });
  return { code, out: out.join(''), err: err.join('') };
}

const [last, month] = [monthAt(Date.now(), -1), monthAt(Date.now())];
for (const name of ['shop', 'true']) await api.admin(`PUT /v1/projects/${name}`, {});
for (const [name, project] of [['web', 'shop'], ['dec-1', 'true'], ['own', undefined]] as const) {
  const { vm, epoch } = (await api.addVm(name, { ...project && { project }, disks: entryOf(name, project, 0).spec.disks }))!.entry!;
  expect(await api.ledger.as({ role: 'control', name: 'control' }).propose([{ kind: 'desire', vm, epoch, desired: 'running' }]))
    .toMatchObject([{ accepted: true }]);
}
await api.server.services.usage.sample();

it('refuses prices that are ambiguous, lack or mix currencies, or change a closed month unasked', async () => {
  const refusal = async (words: string) => (await novacron(`price ${words}`)).err;
  expect(await refusal(`set ${month}-01 --vcpu-hour 1`)).toMatch(/needs a currency/);
  for (const text of ['0,01', '1e-3', '-1', '$1', '0.0000001', '01', '1.']) {
    expect(await refusal(`set ${month}-01 --currency EUR --vcpu-hour=${text}`)).toMatch(/--vcpu-hour.*with a point/);
  }
  for (const day of ['01/02/2027', '2027-02-30', '2027-02']) expect(await refusal(`set ${day}`)).toMatch(/e\.g\. 2027-01-01/);
  expect(await refusal(`set ${month}-01 --currency EURO`)).toMatch(/ISO 4217/);
  expect(await refusal(`set ${last}-01 --currency EUR --disk-gib-month 8`)).toMatch(/has ended.*--backdate/);
  expect(await refusal(`set ${last}-01 --currency EUR --disk-gib-month 8 --backdate`)).toBe('');
  expect(await refusal(`delete ${last}-01`)).toMatch(/has ended/);
  expect(await refusal(`set ${month}-01 --currency USD`)).toMatch(/one currency/);
  expect((await novacron(`price set ${month}-01 --vcpu-hour 1 --memory-gib-hour 0.5`)).out).toMatch(/EUR +1 +0\.5 +8\n/);
  expect((await novacron('price list')).out.trim().split('\n')).toHaveLength(3);
});

it('reports a month by project, and keeps names text in both kinds of CSV', async () => {
  expect((await novacron('budget set nobody 5')).err).toMatch(/project\/unknown/);
  expect((await novacron('budget set shop 250.50')).out).toBe('shop: stored\n');
  const { out } = await novacron('report cost --month --by project');
  expect(out).toMatch(/^PROJECT.*PROJECTED +BUDGET\nshop +1 .* 250\.50\ntrue +1 .*\n- +1 .*\nTotal for /);
  expect((await novacron('report cost --month last')).out).toMatch(`nothing to report for ${last}`);
  expect((await novacron('report cost --by vm --csv --project true')).out.split('\n'))
    .toEqual([expect.stringMatching(/^month,project,vm,/), expect.stringMatching(/^'[\d-]+,'true,'dec-1,.*,EUR,\d+\.\d+,\d+\.\d+,$/), '']);
  const focus = await novacron('report cost --focus');
  expect(focus.out).toMatch(/,project\/true,'true,cluster\/novacron\/vm\/dec-1\/\d+,'dec-1,/);
  expect(focus.err).toMatch(/has not ended/);
  for (const words of ['--month --days 7', '--month 2027-13', '--focus --by vm', '--account a', '--focus --account =1+1']) {
    expect((await novacron(`report cost ${words}`)).code, words).toBe(2);
  }
});

it('shows a member only its own project, also in totals, exports and budgets', async () => {
  const member = sender(api.url, await api.token({ role: 'viewer', project: 'true' }));
  const { body } = await member('GET /v1/reports/chargeback');
  expect(body).toMatchObject({ rows: [{ project: 'true', cost: body.total, projectedCost: body.projectedTotal }] });
  for (const path of ['reports/chargeback?by=vm', 'reports/chargeback?project=shop', 'reports/chargeback/focus', 'budgets']) {
    const answer = await member(`GET /v1/${path}`);
    expect([answer.status, JSON.stringify(answer.body)]).toEqual([200, expect.not.stringMatching(/shop|web|own/)]);
  }
  expect((await member('GET /v1/reports/oversized')).body.notes.join()).toMatch(/1 of 1 running/);
});

it('serves cost and budget as metrics, and forgets the budget of a deleted project', async () => {
  await api.admin('PUT /v1/projects/gone', {});
  await novacron('budget set gone 1');
  await novacron('project delete gone');
  const text = await (await fetch(`http://127.0.0.1:${metricsPort}/metrics`)).text();
  expect(text.match(/^novacron_project_budget.*/gm)).toEqual([expect.stringMatching(/project="shop".* 250\.5$/)]);
  expect(text.match(/^novacron_project_(projected_)?cost{.* [\d.]+$/gm)).toHaveLength(6);
  expect(text).toMatch(/^novacron_usage_sample_age_seconds/m);
});

it('suggests a smaller size only after enough measurements of the present one', () => {
  const nowMs = Date.parse('2027-01-10');
  const sizes = { idle: [144, 5, 1], busy: [336, 45, 14], new: [143, 5, 1], resized: [336, 5, 1], cpu: [336, 20, 12] } as const;
  const entries = Object.keys(sizes).map((name) => ({ ...entryOf(name, 'shop', 1, [8, 16, 10]),
    specVersions: name === 'resized' ? [{ version: 2, atMs: nowMs - 1, changes: [{ field: 'vcpuCount', from: 32, to: 8 }] }] : [] }));
  const bySubject = new Map(Object.entries(sizes).map(([name, [stepCount, cpuPercent, used]]) =>
    [`${name}@1`, { subject: '', stepCount, cpuPercent, memoryUsedBytes: used * gib }]));
  expect(oversizedOf(entries, { bySubject, notes: [] }, price, nowMs)).toMatchObject({
    notes: [expect.stringMatching(/^Not judged: 2 of 5/)],
    rows: [{ vm: 'idle', suggestedVcpuCount: 1, suggestedMemoryBytes: 1.25 * gib, monthlySaving: '94.17' },
      { vm: 'cpu', suggestedVcpuCount: 4, suggestedMemoryBytes: 16 * gib, monthlySaving: '29.20' }],
  });
});
