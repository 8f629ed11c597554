/** `novacron function …`: WASM functions on hosts. */
import { readFile, stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import {
  functionFailure, functionLimits, hostEvents,
} from '../../../contracts/functions/function.ts';
import type { DeployedFunction } from '../../../contracts/functions/function.ts';
import { bytes, formatBytes, formatMillis } from '../../../contracts/units.ts';
import type { DeployOptions, FunctionChange } from '../../../client/functions/functions.ts';
import { listOf } from '../../context.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { failureLines, table } from '../../output.ts';
import type { CommandResult } from '../../output.ts';

const repeated = (text: string, earlier: string[] = []): string[] => [...earlier, text];
const listed = (text: string, earlier: string[] = []): string[] => [...earlier, ...listOf(text)];

async function readModule(path: string): Promise<Buffer> {
  const file = await stat(path).catch(() => null);
  if (file?.isFile() && file.size <= functionLimits.moduleBytesMax) return readFile(path);
  throw new CodedError('input/invalid', `${path}: ${file === null ? 'there is no such file'
    : `a module is a file of at most ${formatBytes(bytes(functionLimits.moduleBytesMax))}`}`);
}

function changeResult(name: string, hosts: readonly FunctionChange[]): CommandResult {
  if (hosts.every(({ state }) => state === 'not-found')) {
    throw new CodedError('function/unknown', name);
  }
  const failure = hosts.find((one) => one.failure !== null)?.failure ?? null;
  const shown = hosts.filter(({ state }) => state !== 'not-found');
  return {
    exitCode: failure === null ? exitCodes.ok : exitCodeOfFailure(failure.code),
    fields: { name, hosts, ...(failure && { failure }) },
    lines: shown.flatMap(({ host, state, failure: own }) => [
      `${name} on ${host}: ${state === 'pending' ? 'pending until the host returns' : state}`,
      ...(own === null ? [] : failureLines(own))]),
  };
}

const rowOf = (host: string, { name, sha256, everyMs, on, lastRun }: DeployedFunction) => [
  name, host, sha256.slice(0, 12),
  [...(everyMs === null ? [] : [`every ${formatMillis(everyMs)}`]), ...on].join(', ') || '-',
  lastRun === null ? '-' : `${new Date(lastRun.atMs).toISOString().replace(/\.\d+/, '')} ${
    lastRun.problem ?? `exit ${lastRun.exitCode}`}`,
];

async function list({ client }: Context, names: string[] | undefined): Promise<CommandResult> {
  const hosts = await client.functions.list(names);
  const rows = hosts.flatMap(({ host, functions }) => (functions ?? []).map((one) =>
    rowOf(host, one)));
  return { exitCode: exitCodes.ok, fields: { hosts }, lines: [
    ...(rows.length === 0 ? ['no functions']
      : table(['NAME', 'HOST', 'MODULE', 'TRIGGERS', 'LAST RUN'], rows)),
    ...hosts.filter(({ functions }) => functions === null)
      .map(({ host }) => `${host} did not respond`),
  ] };
}

async function invoke(
  { client }: Context, name: string, options: { host: string; input?: string },
): Promise<CommandResult> {
  const result = await client.functions.invoke(name, options);
  const failure = functionFailure(name, result);
  const output = `${result.stdout}${result.stderr}`;
  return {
    exitCode: failure === null ? exitCodes.ok : exitCodeOfFailure(failure.code),
    fields: { ...result, ...(failure && { failure }) },
    lines: [...(output === '' ? [] : output.replace(/\n$/, '').split('\n')),
      ...(failure === null ? [] : failureLines(failure))],
  };
}

export function addFunctionCommands(program: Command, context: Context): void {
  const { act, client } = context;
  const group = program.command('function').description('run WASM functions on hosts');
  act(group.command('deploy <name> <file>')
    .description('install or replace a WASI preview 1 module (.wasm or .wat)')
    .requiredOption('--host <hosts>', 'hosts, separated by commas, or all', listed)
    .option('--every <time>', 'also run it on a timer, e.g. 30s')
    .option('--on <events>', `also run it on host events: ${hostEvents.join(', ')}`, listed)
    .option('--fuel <units>', 'instructions that a run may execute; default: 1000000000')
    .option('--memory <size>', 'memory limit; default: 64MiB')
    .option('--timeout <time>', 'time limit; default: 10s')
    .option('--env <NAME=VALUE>', 'grant an environment variable; repeatable', repeated)
    .option('--dir <path[:rw]>', 'grant a host folder, read-only without :rw; repeatable',
      repeated),
  async (name: string, file: string, options: DeployOptions) => {
    const module = await readModule(resolve(context.world.workingDirectory, file));
    context.world.stderr.write(`uploading and compiling ${formatBytes(bytes(module.length))}\n`);
    return changeResult(name, await client.functions.deploy(name, module, options));
  });
  act(group.command('invoke <name>').description('run a function once and print its output')
    .requiredOption('--host <host>', 'the host to run it on')
    .option('--input <text>', 'its standard input'),
  (name: string, options: { host: string; input?: string }) => invoke(context, name, options));
  act(group.command('list').description('list functions with their triggers and latest run')
    .option('--host <hosts>', 'hosts, separated by commas; default: all', listed),
  ({ host }: { host?: string[] }) => list(context, host));
  act(group.command('delete <name>').description('remove a function')
    .option('--host <hosts>', 'hosts, separated by commas; default: all', listed),
  async (name: string, { host }: { host?: string[] }) =>
    changeResult(name, await client.functions.delete(name, host)));
}
