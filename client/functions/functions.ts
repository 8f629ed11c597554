/** WASM functions on hosts: deploy, list, invoke and delete. */
import { createHash } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { CodedError, type FailureReport } from '../../contracts/failures.ts';
import {
  functionDefinition, functionInput, functionLimits, functionName, functionWorkflowId,
  modulePartSignal, type DeployedFunction, type FunctionDefinition, type InvocationOutcome,
} from '../../contracts/functions/function.ts';
import { hostName, type HostName } from '../../contracts/identity.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { isSilent } from '../../contracts/limits.ts';
import { bytes, formatBytes } from '../../contracts/units.ts';
import type { ClientContext } from '../context.ts';
import { failureOfError } from '../failure-of-error.ts';
import { readFunctions } from '../host-status/direct-reads.ts';
import { findHost } from '../hosts.ts';
import { readRequestId } from '../parse.ts';
import { codedError } from '../temporal/errors.ts';
import { startRun, type OutcomeHandle, type WorkflowRun } from '../temporal/runs.ts';

/** The result on one host. `pending`: the host is absent, and applies it when it returns. */
export interface FunctionChange {
  readonly host: string;
  readonly state: 'deployed' | 'deleted' | 'not-found' | 'pending' | 'failed';
  readonly failure: FailureReport | null;
}

export interface HostFunctions {
  readonly host: string;
  /** Null for a host that does not respond. */
  readonly functions: readonly DeployedFunction[] | null;
}

interface Target {
  readonly host: HostName;
  readonly isAbsent: boolean;
}

async function targetsOf(context: ClientContext, names: readonly string[]): Promise<Target[]> {
  const known = await (await context.backend.ledger()).listHosts();
  const chosen = names.includes('all')
    ? known.toSorted((a, b) => a.facts.name.localeCompare(b.facts.name))
    : [...new Set(names)].map((name) => findHost(name, known));
  return chosen.map(({ facts, silentForMs }) =>
    ({ host: hostName(facts.name), isAbsent: isSilent({ silentForMs }) }));
}

async function start<T>(context: ClientContext, run: WorkflowRun): Promise<OutcomeHandle<T>> {
  return (await startRun<T>(await context.backend.temporal(),
    { ...run, workflowIdConflictPolicy: 'TERMINATE_EXISTING' }))!;
}

async function resultOf<T>(handle: OutcomeHandle<T>): Promise<T> {
  return handle.result().catch((error: unknown) => { throw codedError(error, handle.workflowId); });
}

const changeOf = async (
  { host, isAbsent }: Target, applied: () => Promise<FunctionChange['state']>,
): Promise<FunctionChange> => (isAbsent ? { host, state: 'pending', failure: null }
  : applied().then((state) => ({ host, state, failure: null }),
    (error: unknown) => ({ host, state: 'failed', failure: failureOfError(error) })));

const readName = (value: string): string =>
  checkInput({ schema: functionName, value, source: 'the function name' });

function partsOf(module: Uint8Array): string[] {
  const { moduleBytesMax, compressedBytesMax, partBytes } = functionLimits;
  const packed = module.length > moduleBytesMax ? null : gzipSync(module);
  if (packed === null || packed.length > compressedBytesMax) {
    throw new CodedError('input/invalid', `a module has at most ${
      formatBytes(bytes(moduleBytesMax))}, and ${formatBytes(bytes(compressedBytesMax))} gzipped`);
  }
  return Array.from({ length: Math.ceil(packed.length / partBytes) }, (_, index) =>
    packed.toString('base64', index * partBytes, (index + 1) * partBytes));
}

const optionOfField: Readonly<Record<string, string>> =
  { memoryBytes: 'memory', timeoutMs: 'timeout', everyMs: 'every', directories: 'dir' };

export const readFunction = (
  { optionName }: ClientContext, name: string, settings: object,
): FunctionDefinition => checkInput({
  schema: functionDefinition, source: 'function deploy',
  fieldName: ([key]) => optionName(optionOfField[String(key)] ?? String(key)),
  value: { name: readName(name), ...settings },
});

export async function deployOn(
  context: ClientContext, hosts: readonly string[], definition: FunctionDefinition,
  module: Uint8Array,
): Promise<FunctionChange[]> {
  const parts = partsOf(module);
  const sha256 = createHash('sha256').update(module).digest('hex');
  const changes: Promise<FunctionChange>[] = [];
  for (const target of await targetsOf(context, hosts)) {
    const { host } = target;
    const handle = await start<void>(context, {
      type: 'deployFunction', workflowId: functionWorkflowId(host, definition.name),
      input: { host, definition, sha256, partCount: parts.length },
    });
    for (const part of parts) await handle.signal(modulePartSignal, part);
    changes.push(changeOf(target, () => resultOf(handle).then(() => 'deployed')));
  }
  return Promise.all(changes);
}

export async function functionsOn(
  context: ClientContext, names: readonly string[],
): Promise<HostFunctions[]> {
  const hosts = (await targetsOf(context, names)).map(({ host }) => host);
  const lists = await readFunctions(context.backend, hosts);
  return hosts.map((host, index) => ({ host, functions: lists[index] ?? null }));
}

export async function invokeOn(
  context: ClientContext, host: HostName, name: string, value: string | undefined,
): Promise<InvocationOutcome> {
  const [target] = await targetsOf(context, [host]);
  if (target?.host !== host) throw new CodedError('host/unknown', host);
  if (target.isAbsent) throw new CodedError('host/unreachable', host);
  const request = readRequestId({ text: undefined, world: context.world });
  return resultOf(await start<InvocationOutcome>(context, {
    type: 'invokeFunction', workflowId: `invoke/${readName(name)}/${request}`,
    input: { name, host, input: checkInput({ schema: functionInput, value, source: 'input' }) },
  }));
}

export async function deleteOn(
  context: ClientContext, hosts: readonly string[], name: string,
): Promise<FunctionChange[]> {
  return Promise.all((await targetsOf(context, hosts)).map(async (target) => {
    const { host } = target;
    const handle = await start<boolean>(context, { type: 'deleteFunction',
      workflowId: functionWorkflowId(host, readName(name)), input: { host, name } });
    return changeOf(target, async () => (await resultOf(handle) ? 'deleted' : 'not-found'));
  }));
}
