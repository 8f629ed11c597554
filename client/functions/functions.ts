/** WASM functions on hosts: deploy, list, invoke and delete. */
import { createHash } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { CodedError } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import {
  functionDefinition, functionInput, functionLimits, functionName, functionWorkflowId,
  modulePartSignal,
} from '../../contracts/functions/function.ts';
import type { DeployedFunction, InvocationOutcome } from '../../contracts/functions/function.ts';
import { hostName } from '../../contracts/identity.ts';
import type { HostName } from '../../contracts/identity.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { isSilent } from '../../contracts/limits.ts';
import { bytes, formatBytes } from '../../contracts/units.ts';
import type { ClientContext } from '../context.ts';
import { failureOfError } from '../failure-of-error.ts';
import { findHost } from '../hosts.ts';
import { readFunctions } from '../host-status/direct-reads.ts';
import { readRequestId, refuseUnknownOptions } from '../parse.ts';
import type { Duration } from '../parse.ts';
import type { OutcomeHandle, WorkflowRun } from '../temporal/runs.ts';

/** Named like the flags of `novacron function deploy`. */
export interface DeployOptions {
  /** Host names, or `all`. */
  readonly host: readonly string[];
  readonly fuel?: number | string | undefined;
  readonly memory?: number | string | undefined;
  readonly timeout?: Duration | undefined;
  readonly every?: Duration | undefined;
  readonly on?: readonly string[] | undefined;
  /** NAME=VALUE. */
  readonly env?: readonly string[] | undefined;
  /** PATH, or PATH:rw for write access. */
  readonly dir?: readonly string[] | undefined;
}

/** The result on one host. `pending`: the host is absent, and applies it when it returns. */
export interface FunctionChange {
  readonly host: string;
  readonly state: 'deployed' | 'deleted' | 'not-found' | 'pending' | 'failed';
  readonly failure: FailureReport | null;
}

export interface Functions {
  deploy(name: string, module: Uint8Array, options: DeployOptions): Promise<FunctionChange[]>;
  /** `functions` is null for a host that does not respond. Default: all hosts. */
  list(hosts?: readonly string[]):
  Promise<{ host: string; functions: readonly DeployedFunction[] | null }[]>;
  /** Runs a function once, and returns its result, also if it failed. */
  invoke(name: string, options: { host: string; input?: string | undefined }):
  Promise<InvocationOutcome>;
  delete(name: string, hosts?: readonly string[]): Promise<FunctionChange[]>;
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
  const { startRun } = await import('../temporal/runs.ts');
  return (await startRun<T>(await context.backend.temporal(),
    { ...run, workflowIdConflictPolicy: 'TERMINATE_EXISTING' }))!;
}

async function resultOf<T>(handle: OutcomeHandle<T>): Promise<T> {
  const { codedError } = await import('../temporal/runs.ts');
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

async function deploy(
  context: ClientContext, name: string, module: Uint8Array, options: DeployOptions,
): Promise<FunctionChange[]> {
  refuseUnknownOptions(options, ['host', 'fuel', 'memory', 'timeout', 'every', 'on', 'env', 'dir']);
  const { fuel, memory, timeout, every, on, env, dir = [] } = options;
  const definition = checkInput({
    schema: functionDefinition, source: 'function deploy',
    fieldName: ([key]) => context.optionName(optionOfField[String(key)] ?? String(key)),
    value: {
      name: readName(name), fuel, memoryBytes: memory, timeoutMs: timeout, everyMs: every, on, env,
      directories: dir.map((text) =>
        ({ path: text.replace(/:r[ow]$/, ''), writable: text.endsWith(':rw') })),
    },
  });
  const parts = partsOf(module);
  const sha256 = createHash('sha256').update(module).digest('hex');
  const changes: Promise<FunctionChange>[] = [];
  for (const target of await targetsOf(context, options.host)) {
    const { host } = target;
    const handle = await start<void>(context, {
      type: 'deployFunction', workflowId: functionWorkflowId(host, name),
      input: { host, definition, sha256, partCount: parts.length },
    });
    for (const part of parts) await handle.signal(modulePartSignal, part);
    changes.push(changeOf(target, () => resultOf(handle).then(() => 'deployed')));
  }
  return Promise.all(changes);
}

export function functionsOf(context: ClientContext): Functions {
  const request = (): string => readRequestId({ text: undefined, world: context.world });
  return {
    deploy: (name, module, options) => deploy(context, name, module, options),
    list: async (names = ['all']) => {
      const hosts = (await targetsOf(context, names)).map(({ host }) => host);
      const lists = await readFunctions(context.backend, hosts);
      return hosts.map((host, index) => ({ host, functions: lists[index] ?? null }));
    },
    invoke: async (name, { host, input }) => {
      const [target] = await targetsOf(context, [host]);
      if (target?.host !== host) throw new CodedError('host/unknown', host);
      if (target.isAbsent) throw new CodedError('host/unreachable', host);
      return resultOf(await start<InvocationOutcome>(context, {
        type: 'invokeFunction', workflowId: `invoke/${readName(name)}/${request()}`,
        input: {
          name, host, input: checkInput({ schema: functionInput, value: input, source: 'input' }) },
      }));
    },
    delete: async (name, names = ['all']) =>
      Promise.all((await targetsOf(context, names)).map(async (target) => {
        const { host } = target;
        const handle = await start<boolean>(context, { type: 'deleteFunction',
          workflowId: functionWorkflowId(host, readName(name)), input: { host, name } });
        return changeOf(target, async () => (await resultOf(handle) ? 'deleted' : 'not-found'));
      })),
  };
}
