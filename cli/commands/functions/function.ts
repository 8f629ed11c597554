/** `novacron function …`: WASM functions on hosts. */
import { readFile, stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import type { FunctionChange, HostFunctions } from '../../../client/functions/functions.ts';
import {
  deleteFunction, deployFunction, invokeFunction, listFunctions,
} from '../../../client/operations/functions.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { functionFailure, functionLimits } from '../../../contracts/functions/function.ts';
import type { DeployedFunction, InvocationOutcome } from '../../../contracts/functions/function.ts';
import { bytes, formatBytes, formatMillis } from '../../../contracts/units.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { failureLines, table, type CommandResult } from '../../output.ts';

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

function list(hosts: readonly HostFunctions[]): CommandResult {
  const rows = hosts.flatMap(({ host, functions }) => (functions ?? []).map((one) =>
    rowOf(host, one)));
  return { exitCode: exitCodes.ok, fields: { hosts }, lines: [
    ...(rows.length === 0 ? ['no functions']
      : table(['NAME', 'HOST', 'MODULE', 'TRIGGERS', 'LAST RUN'], rows)),
    ...hosts.filter(({ functions }) => functions === null)
      .map(({ host }) => `${host} did not respond`),
  ] };
}

function invoked(result: InvocationOutcome, { name }: { readonly name: string }): CommandResult {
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
  const { offer, offerWith, world } = context;
  program.command('function').description('run WASM functions on hosts');
  offerWith(deployFunction, async (input, { file }: { file: string }) => {
    const module = await readModule(resolve(world.workingDirectory, file));
    world.stderr.write(`uploading and compiling ${formatBytes(bytes(module.length))}\n`);
    const { hosts } = await deployFunction.run(context, { ...input, module });
    return changeResult(input.name, hosts);
  });
  offer(invokeFunction, invoked);
  offer(listFunctions, list);
  offer(deleteFunction, ({ hosts }, { name }) => changeResult(name, hosts));
}
