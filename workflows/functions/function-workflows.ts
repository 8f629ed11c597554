/** The workflows that deploy, list, invoke and delete WASM functions through hosts' task queues. */
import {
  condition, defineSignal, setCurrentDetails, setHandler, setWorkflowOptions,
} from '@temporalio/workflow';
import { z } from 'zod';
import {
  functionFailure, functionInput, functionName, modulePartSignal,
} from '../../contracts/functions/function.ts';
import type {
  DeployedFunction, Deployment, FunctionOnHost, InvocationOutcome,
} from '../../contracts/functions/function.ts';
import { hostName } from '../../contracts/identity.ts';
import type { HostName } from '../../contracts/identity.ts';
import { nameField } from '../../contracts/input/fields.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { codedFailure, rethrowCoded } from '../failure-of.ts';
import { runPublic } from '../public-workflow.ts';
import { hintSteps, invocationSteps, pendingSteps } from '../step-options.ts';

/** Receives a module in parts, which keeps each payload small, and installs it on one host. */
export async function deployFunction(
  { host, ...deployment }: Deployment & { readonly host: HostName },
): Promise<void> {
  const parts: string[] = [];
  const { name } = deployment.definition;
  setHandler(defineSignal<[string]>(modulePartSignal), (part) => void parts.push(part));
  if (!await condition(() => parts.length === deployment.partCount, '10 minutes')) {
    throw codedFailure('function/refused', `${name}: the upload was interrupted; deploy it again`);
  }
  setCurrentDetails(`waiting for \`${host}\` to install \`${name}\``);
  for (const [index, base64] of parts.entries()) {
    await pendingSteps(host).stageFunctionPart({ name, index, base64 }).catch(rethrowCoded);
  }
  await pendingSteps(host).installFunction(deployment).catch(rethrowCoded);
}

/** Returns false if the host had no such function. */
export const deleteFunction = ({ host, name }: FunctionOnHost): Promise<boolean> =>
  pendingSteps(host).removeFunction({ name }).catch(rethrowCoded);

/** Returns each host's functions, or null for a host that does not respond. */
export const listFunctions = (
  { hosts }: { readonly hosts: readonly HostName[] },
): Promise<(readonly DeployedFunction[] | null)[]> =>
  Promise.all(hosts.map((host) => hintSteps(host).listFunctions().catch(() => null)));

const invocation = z.strictObject({
  name: functionName, host: nameField(30, 'h1').transform(hostName), input: functionInput,
  throwOnFailure: z.boolean().default(true),
});

/** Runs a function once. The run is Failed unless the function exits with 0. */
export const invokeFunction = (raw: unknown): Promise<InvocationOutcome> => runPublic(raw, {
  parse: (value) => checkInput({ schema: invocation, value, source: 'the workflow input' }),
  run: async ({ host, name, input }) => ({
    host, name, ...await invocationSteps(host).invokeFunction({ name, input }).catch(rethrowCoded),
  }),
  endOf: (outcome) => functionFailure(outcome.name, outcome) ?? 'completed',
});

for (const workflow of [deployFunction, deleteFunction, listFunctions, invokeFunction]) {
  setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, workflow as () => Promise<unknown>);
}
