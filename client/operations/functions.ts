/** WASM functions on hosts. */
import { z } from 'zod';
import * as json from '../../contracts/api/requests.ts';
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { functionLimits, hostEvents } from '../../contracts/functions/function.ts';
import { listOperation, operation } from '../definition.ts';
import { deleteOn, deployOn, functionsOn, invokeOn, readFunction } from '../functions/functions.ts';
import { field, notNull, required, type Flag, type Optional } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { listOf, readHostName, repeated, type Duration } from '../parse.ts';

const listed = (text: string, earlier: string[] = []): string[] => [...earlier, ...listOf(text)];
const texts = (flag: Flag): Optional<readonly string[]> =>
  kinds.passed(z.array(json.text).max(100), flag);
const hosts = (type: z.ZodType, help: string): Optional<string | readonly string[], string[]> =>
  notNull(field(type, (names: string | readonly string[]) => [names].flat().map(readHostName),
    { argument: 'hosts', help, parse: listed }));
const someOrAll = 'hosts, separated by commas; default: all';

export const listFunctions = listOperation({
  route: 'GET /v1/functions', command: 'function list', access: 'administer', resource: 'cluster',
  summary: 'List functions with their triggers and latest run',
  input: { host: hosts(json.hostName.describe('Default: all'), someOrAll) },
  perform: (context, { host = ['all'] }) => functionsOn(context, host),
  item: z.object({
    host: z.string(),
    functions: z.array(resources.details).nullable().describe('Null if the host does not respond'),
  }),
  key: ({ host }) => host,
});

export const deployFunction = operation({
  route: 'PUT /v1/functions/{name}', command: 'function deploy <name> <file>',
  summary: 'Install or replace a WASI preview 1 module (.wasm or .wat)',
  access: 'administer', resource: 'cluster',
  bodyBytesMax: Math.ceil(functionLimits.moduleBytesMax * 1.4),
  input: {
    module: required(field(z.base64(), (module: Uint8Array | string): Uint8Array =>
      (typeof module === 'string' ? Buffer.from(module, 'base64') : module))),
    host: required(
      hosts(json.names.describe('Host names, or `all`'), 'hosts, separated by commas, or all')),
    fuel: kinds.passed<number | string>(z.int(),
      { argument: 'units', help: 'instructions that a run may execute; default: 1000000000' }),
    memory: kinds.passed<number | string>(json.text,
      { argument: 'size', help: 'memory limit; default: 64MiB' }),
    timeout:
      kinds.passed<Duration>(json.duration, { argument: 'time', help: 'time limit; default: 10s' }),
    every: kinds.passed<Duration>(json.duration,
      { argument: 'time', help: 'also run it on a timer, e.g. 30s' }),
    on: texts({ argument: 'events', parse: listed,
      help: `also run it on host events: ${hostEvents.join(', ')}` }),
    env: texts({ argument: 'NAME=VALUE', parse: repeated,
      help: 'grant an environment variable; repeatable' }),
    dir: texts({ argument: 'path[:rw]', parse: repeated,
      help: 'grant a host folder, read-only without :rw; repeatable' }),
  },
  perform: async (context, { name, module, host, dir = [], ...given }) => {
    const { fuel, memory, timeout, every, on, env } = given;
    const definition = readFunction(context, name, {
      fuel, memoryBytes: memory, timeoutMs: timeout, everyMs: every, on, env,
      directories: dir.map((text) =>
        ({ path: text.replace(/:r[ow]$/, ''), writable: text.endsWith(':rw') })),
    });
    return { hosts: await deployOn(context, host, definition, module) };
  },
  output: resources.functionChanges,
});

export const invokeFunction = operation({
  route: 'POST /v1/functions/{name}/invoke', command: 'function invoke <name>',
  summary: 'Run a function once and return its output', access: 'operate', resource: 'cluster',
  input: {
    host: required(kinds.host('the host to run it on')),
    input: kinds.passed<string>(z.string(), { argument: 'text', help: 'its standard input' }),
  },
  perform: (context, { host, name, input }) => invokeOn(context, host, name, input),
  output: resources.details, result: results.invocation,
});

export const deleteFunction = operation({
  route: 'DELETE /v1/functions/{name}', command: 'function delete <name>',
  summary: 'Remove a function', access: 'administer', resource: 'cluster',
  input: { host: hosts(json.hostName.default('all').describe('A host, or `all`'), someOrAll) },
  perform: async (context, { name, host = ['all'] }) =>
    ({ hosts: await deleteOn(context, host, name) }),
  output: resources.functionChanges,
});
