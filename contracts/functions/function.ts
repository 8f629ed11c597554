/** WASM functions: their definition, results, workflows and host activities. */
import { z } from 'zod';
import type { FailureReport } from '../failures.ts';
import { failureReport } from '../failures.ts';
import type { HostName } from '../identity.ts';
import { countField, durationField, nameField, sizeField, textField } from '../input/fields.ts';
import { gib, kib, mib } from '../units.ts';

export const functionLimits = {
  moduleBytesMax: 64 * mib,
  /** A module travels compressed, twice, in a workflow history of at most 50 MB. */
  compressedBytesMax: 12 * mib,
  partBytes: 512 * kib,
  /** Of the input, and of each output stream. */
  textBytesMax: 32 * kib,
  timeoutMsMax: 300_000,
  countMax: 64,
} as const;

export const hostEvents =
  ['runner-started', 'vm-started', 'vm-stopped', 'link-lost', 'link-restored'] as const;
/** An event on a host. A function that it triggers reads this as JSON on its standard input. */
export interface HostEvent {
  readonly event: (typeof hostEvents)[number] | 'timer';
  readonly vm?: string;
}

export const functionName = nameField(40, 'disk-check');
export const functionInput = z.string(`text of up to ${functionLimits.textBytesMax} characters`)
  .max(functionLimits.textBytesMax).default('');

export const functionDefinition = z.strictObject({
  name: functionName,
  /** About one unit for each WebAssembly instruction. */
  fuel: countField(1, 1e13, 1e9).default(1e9),
  memoryBytes: sizeField({ min: 64 * kib, max: 2 * gib, example: '64MiB' }).default(64 * mib),
  timeoutMs: durationField(1, functionLimits.timeoutMsMax, '10s').default(10_000),
  everyMs: durationField(1_000, 7 * 24 * 3_600_000, '30s').nullable().default(null),
  on: z.array(z.enum(hostEvents)).max(hostEvents.length).default([]),
  env: z.array(textField(/^\w{1,100}=[^\0]{0,4096}$/, 'NAME=VALUE, e.g. LIMIT=90')).max(64)
    .default([]),
  directories: z.array(z.strictObject({
    path: textField(/^\/[^\0]{0,1000}$/, 'an absolute path, e.g. /srv/sensors'),
    writable: z.boolean(),
  })).max(16).default([]),
});
export type FunctionDefinition = z.infer<typeof functionDefinition>;

export const functionResult = z.object({
  /** Null if a limit or a trap ended the run; `problem` then says which. */
  exitCode: z.int().nullable(),
  problem: z.string().nullable(),
  stdout: z.string(),
  stderr: z.string(),
  fuelUsed: z.number().nullable(),
  durationMs: z.number(),
});
export type FunctionResult = z.infer<typeof functionResult>;

/** The failure of a run, or null if it exited with 0. A health check passes on null. */
export function functionFailure(name: string, result: FunctionResult): FailureReport | null {
  if (result.exitCode === 0) return null;
  const lastLine = result.stderr.trim().split('\n').at(-1)?.slice(0, 200);
  return failureReport('function/failed', `${name}: ${
    result.problem ?? `it exited with ${result.exitCode}`}${lastLine ? `: ${lastLine}` : ''}`);
}

/** A function on a host. The values of its environment are left out. */
export interface DeployedFunction extends Omit<FunctionDefinition, 'env'> {
  readonly sha256: string;
  /** The latest run since the runner started. */
  readonly lastRun: (FunctionResult & { readonly atMs: number; readonly trigger: string }) | null;
}

/** Deployments and deletions share this id, so the latest one replaces any that is pending. */
export const functionWorkflowId = (host: HostName, name: string): string =>
  `function/${host}/${name}`;
/** The signal of `deployFunction` that carries the next part of the gzipped module, in base64. */
export const modulePartSignal = 'modulePart';

export interface FunctionOnHost {
  readonly host: HostName;
  readonly name: string;
}
export interface Deployment {
  readonly definition: FunctionDefinition;
  /** Of the module before compression. */
  readonly sha256: string;
  readonly partCount: number;
}
export type InvocationOutcome = FunctionResult & FunctionOnHost;

export interface FunctionActivities {
  stageFunctionPart(part: { name: string; index: number; base64: string }): Promise<void>;
  /** Compiles the staged module and replaces the function. Failure: function/refused. */
  installFunction(deployment: Deployment): Promise<void>;
  /** Returns false if there was none. */
  removeFunction(input: { name: string }): Promise<boolean>;
  listFunctions(): Promise<readonly DeployedFunction[]>;
  /** Returns the result of a failed run too. Failure: function/unknown. */
  invokeFunction(input: { name: string; input: string }): Promise<FunctionResult>;
}
