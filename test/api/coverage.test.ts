/** Every CLI command is offered by the API, or is left out for a stated reason. */
import type { Command } from 'commander';
import { expect, it } from 'vitest';
import { childPrograms } from '../../cli/commands/children.ts';
import { definitionOf } from '../../cli/offer.ts';
import { describeProgram } from '../../cli/program.ts';
import { operations } from '../../runners/api/operations/index.ts';

/** A key stands for that command and its subcommands. */
const leftOut: Readonly<Record<string, string>> = {
  'init': 'sets up this machine',
  'join': 'sets up this machine',
  'host join': 'sets up this machine',
  'upgrade': 'controls processes of this machine',
  'services': 'controls processes of this machine',
  'temporal prepare': 'runs before there is an API server',
  'cloud worker': 'runs a process on this machine',
  ...Object.fromEntries(Object.keys(childPrograms).map((name) => [name, 'a local program'])),
  'names': 'for the shell',
  'completion': 'for the shell',
  'schema': 'needs no cluster; the server has them under /schemas',
  'join-token': 'needs the authority\'s key',
  'cert': 'works on local keys',
  'cloud add': 'writes a local file',
  'cloud remove': 'removes a local file',
  'repository bucket-policy': 'prints documents, and needs no cluster',
  'repository rotate-key': 'writes a local key',
  'cluster': 'works on local files and the cluster key',
  'control': "needs this machine's units, and the keys of the database and the authority",
  'group backup': 'writes local files',
  'group restore': 'works on local files',
  'model show': 'reads a local file',
  'model train': 'writes a local file',
  'model promote': 'reads a local file',
  'drill verify': 'checks a local file',
  'site check': 'checks a local file',
  'image list': 'reads local files; `host images` asks the runners',
  'image delete': 'removes a local file; `host delete-image` asks a runner',
  'catalogue': 'reads files or a URL on this machine, and passes their documents to `apply`',
  'vm import': 'reads local files',
  'vm export': 'writes local files',
  'serverless': 'builds a local file, and names programs for Temporal to run',
};

/** The routes without a definition, by reason. */
const httpOnly: Readonly<Record<string, string>> = {
  'signs in or out': 'getSignIn startOidc finishOidc signIn getSession signOut createLogin startDeviceFlow pollDeviceFlow',
  'is called by another product': 'getHealth receiveAlerts receiveLogout',
  'carries a stream of bytes': 'openConsole openScreen uploadImage downloadFile',
  "is the HTTP form of a run's handle": 'getOperation watchOperation',
  "is a step in the CLI's reports to the audit log, or in its checks": 'reportCommand getAuditHead getAuditLines',
  "is `createVm` within the limits of a project's member": 'createProjectVm',
  'takes the secrets that the CLI reads from files': 'addRepository',
  'uses a helper guest that the server keeps running': 'listFiles',
  'only sums up `listPoints` for the bars of the page': 'getPointTimeline',
};

const leaves = (command: Command, path: string[] = []): [string, Command][] => (command.commands.length === 0
  ? [[path.join(' '), command]] : command.commands.flatMap((one) => leaves(one, [...path, one.name()])));
const tree = new Map(leaves(describeProgram()));
const commands = [...tree.keys()];
const offered = operations.flatMap(({ cli = [] }) => cli);
const covers = (key: string, name: string): boolean => `${name} `.startsWith(`${key} `);

it('offers every CLI command or says why not', () => {
  const missing = commands.filter((name) => definitionOf(tree.get(name)!) === undefined
    && !offered.includes(name) && !Object.keys(leftOut).some((key) => covers(key, name)));
  expect(missing, 'For each of these commands, define an operation in client/operations/ and '
    + '`offer` it. If the command works on '
    + 'local files, keys or processes, add it with that reason to `leftOut` in '
    + 'test/api/coverage.test.ts instead').toEqual([]);
});

it('has a definition for every route or says why not', () => {
  expect(operations.filter(({ fields }) => fields === undefined).map(({ id }) => id).toSorted())
    .toEqual(Object.values(httpOnly).join(' ').split(' ').toSorted());
});

it('names only commands that exist', () => {
  expect([...offered, ...Object.keys(leftOut)]
    .filter((key) => !commands.some((name) => covers(key, name)))).toEqual([]);
});

it('has one row for each id and each route', () => {
  expect(new Set(operations.map(({ id }) => id)).size).toBe(operations.length);
  expect(new Set(operations.map(({ route }) => route)).size).toBe(operations.length);
});
