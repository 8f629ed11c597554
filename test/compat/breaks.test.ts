/** The comparisons themselves: they see each kind of break, and allow additions. */
import { Command, Option } from 'commander';
import { describe, expect, it } from 'vitest';
import { commandBreaks, describeTree } from './commands.ts';
import { readFixture } from './fixture.ts';
import { zodFields } from './interface.ts';
import { outputBreaks, shapeOf } from './json-shape.ts';
import { apiBreaks, type Api, type Route, type Schema } from './openapi.ts';

it('finds zod fields at any depth, but not the options of a check', () => {
  const source = "z.object({ vm, to: name.max(9, { error: 'a, b' }),\n      disk: z.strictObject({ size }) })";
  expect(new Set(zodFields(source))).toEqual(new Set(['vm', 'to', 'disk', 'size']));
});

describe('a command', () => {
  const command = (): Command => new Command('x');
  const choosing = (...choices: string[]): Command => command().addOption(new Option('--a <v>').choices(choices));
  const collect = (value: string, earlier: string[] = []): string[] => [...earlier, value];

  it.each([
    ['y is gone', command().alias('y'), command()],
    ['x -a is gone', command().option('-a, --all'), command().option('--all')],
    ['x #1 became required', command().argument('[vm]'), command().argument('<vm>')],
    ['x #1 no longer takes several values', command().argument('<vm...>'), command().argument('<vm>')],
    ['x --a became required', command(), command().requiredOption('--a <v>')],
    ['x --a had the value "none", now "needed"', command().option('--a'), command().option('--a <v>')],
    ['x --a is no longer repeatable', command().option('--a <v>', '', collect), command().option('--a <v>', '', (v) => [v])],
    ['x --a now takes the arguments after it', command().option('--a <v>', '', collect), command().option('--a <v...>')],
    ['x --a lost the choice q', choosing('p', 'q'), choosing('p')],
    ['x --a became limited to choices', command().option('--a <v>'), choosing('p')],
  ])('breaks when %s', (what, old, now) => {
    expect(commandBreaks(describeTree(old), describeTree(now))).toEqual([what]);
  });

  it('may accept more', () => {
    const now = choosing('p', 'q').argument('[vm]').option('--b');
    expect(commandBreaks(describeTree(choosing('p').argument('<vm>')), describeTree(now))).toEqual([]);
  });
});

describe('the API', () => {
  const released: Api = { routes: readFixture('0.2.0/routes'), schemas: readFixture('0.2.0/schemas') };
  const route = (api: Api): Route => api.routes['GET /v1/vms/{vm}']!;
  const input = (api: Api): Record<string, Schema> => api.schemas['MigrateVmRequest']!.properties!;
  const result = (api: Api): Record<string, Schema> => api.schemas['Operation']!.properties!;
  function breaksAfter(edit: (api: Api) => unknown): string[] {
    const api = structuredClone(released);
    edit(api);
    return apiBreaks(released, api);
  }

  it.each<[string, (api: Api) => unknown]>([
    ['GET /v1/vms is gone', (api) => delete api.routes['GET /v1/vms']],
    ['200 is gone', (api) => delete route(api).responses['200']],
    ['Vm is gone', (api) => delete api.schemas['Vm']],
    ['query.cursor is gone', (api) => api.routes['GET /v1/migrations']!.parameters.pop()],
    ['is "vms.other(vm)"', (api) => { route(api).operationId = 'other'; }],
    ['is "other.', (api) => { route(api).tags = ['other']; }],
    ['(vm, params)', (api) => route(api).parameters.push({ name: 'a', in: 'query', schema: {} })],
    ['(vm, body)', (api) => { route(api).requestBody = {}; }],
    ['to: required was false', (api) => { api.schemas['MigrateVmRequest']!.required = ['to']; }],
    ['to: maxLength was 1000', (api) => { input(api)['to']!.maxLength = 9; }],
    ['to: pattern was absent', (api) => { input(api)['to']!.pattern = '^h'; }],
    ['lanes: minimum was absent', (api) => { input(api)['lanes']!.minimum = 2; }],
    ['engine lost the value "stream"', (api) => input(api)['engine']!.enum!.pop()],
    ['Operation.percent is gone', (api) => delete result(api)['percent']],
    ['Operation.id: type', (api) => { result(api)['id']!.nullable = true; }],
    ['Operation.result: type', (api) => { result(api)['result'] = { $ref: 'Vm' }; }],
    ['endedAtMs: required was true', (api) => api.schemas['Operation']!.required!.pop()],
    ['state may now be "paused"', (api) => result(api)['state']!.enum!.push('paused')],
    ['Problem.code is gone', (api) => delete api.schemas['Problem']!.properties!['code']],
  ])('breaks with: %s', (what, edit) => {
    expect(breaksAfter(edit)).toEqual([expect.stringContaining(what)]);
  });

  it.each([[19, 1], [36, 0]])('a pattern for 20 characters that now allows %i has %i breaks', (length, count) => {
    expect(breaksAfter((api) => {
      api.schemas = JSON.parse(JSON.stringify(api.schemas).replace('.+-]{1,20}', `.+-]{1,${length}}`)) as Api['schemas'];
    })).toHaveLength(count);
  });

  it('may accept more and return more', () => {
    expect(breaksAfter((api) => {
      input(api)['added'] = { type: 'string' };
      input(api)['to']!.maxLength = 2000;
      input(api)['engine']!.enum!.push('added');
      result(api)['added'] = { type: 'string' };
      api.schemas['Operation']!.required!.push('added');
    })).toEqual([]);
  });
});

describe('JSON output', () => {
  const output = { exitCode: 3, vms: [{ vm: 'db', target: null }], predicted: { totalMs: 5 } };

  it.each([
    ['.exitCode was 3, is 4', { exitCode: 4 }],
    ['.vms was array, is object', { vms: {} }],
    ['.vms[] is gone', { vms: [] }],
    ['.vms[].target is gone', { vms: [{ vm: 'db' }] }],
    ['.vms[].vm was string, is null', { vms: [{ vm: null, target: null }] }],
    ['.predicted.totalMs was number, is string', { predicted: { totalMs: '5' } }],
  ])('breaks when %s', (what, change) => {
    expect(outputBreaks(shapeOf(output), { ...output, ...change })).toEqual([what]);
  });

  it('may have other values and more fields, and lack a measurement', () => {
    expect(outputBreaks(shapeOf(output), { exitCode: 3, vms: [{ vm: 'web', target: 'h2', added: 1 }] })).toEqual([]);
  });
});
