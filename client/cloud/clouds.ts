/** Clouds: adding and checking them, and the VMs and resources in them. */
import { rm } from 'node:fs/promises';
import { resolve } from 'node:path';
import { cloudConfig } from '../../contracts/cloud/config.ts';
import type { CloudConfig } from '../../contracts/cloud/config.ts';
import { cloudMoveOptions } from '../../contracts/cloud/move.ts';
import type { CloudMoveOptions, CloudMovePlan } from '../../contracts/cloud/move.ts';
import { cloudOperation, manageCloudType } from '../../contracts/cloud/operations.ts';
import type {
  CloudOperationInput, CloudOutcome, CloudResults,
} from '../../contracts/cloud/operations.ts';
import { isCloudName, providerOf, regionOf } from '../../contracts/cloud/places.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import { CodedError } from '../../contracts/failures.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { publicFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import type { ClientContext, OptionName } from '../context.ts';
import { invalid, readDurationMs, readRequestId, readVmName, durationText } from '../parse.ts';
import type { Duration } from '../parse.ts';
import { cloudFile, cloudNames, readCloud } from './cloud-files.ts';
import { standbysOf } from './standbys.ts';
import type { Standbys } from './standbys.ts';

/** Options of a migration whose source or target is a cloud. */
export interface CloudMigrateOptions {
  /** The repository that the disks pass through. Default: the VM's, or the only one. */
  readonly via?: string | undefined;
  /** Default: the cheapest that fits. */
  readonly instanceType?: string | undefined;
  /** Refuses a move whose first month costs more US dollars than this, or an unknown amount. */
  readonly maxCost?: number | string | undefined;
  /** Lets NovaCron change the guest so that it boots in a cloud. */
  readonly prepareGuest?: boolean | undefined;
  /** Skips the inspection of the guest. */
  readonly trustGuest?: boolean | undefined;
  /** Console text that shows a healthy VM. */
  readonly healthText?: string | undefined;
  /** Time for that text to appear. Default: 10 minutes. */
  readonly bootTimeout?: Duration | undefined;
}
export const cloudOptionNames = [
  'via', 'instanceType', 'maxCost', 'prepareGuest', 'trustGuest', 'healthText', 'bootTimeout',
] as const;

export interface CloudRow {
  readonly cloud: CloudName;
  /** Null if the ledger has VMs in a cloud that was not added on this machine. */
  readonly config: CloudConfig | null;
  readonly vms: readonly { readonly vm: string; readonly instance: string }[];
}

type CostLimit = { readonly maxCost: number | string };

export interface Clouds {
  readonly standbys: Standbys;
  /** Writes a cloud's settings for the cloud worker on this machine; returns the file. */
  add(cloud: string, settings: Readonly<Record<string, unknown>>): Promise<string>;
  /** Removes the settings of a cloud that has no VMs. */
  remove(cloud: string): Promise<void>;
  list(): Promise<readonly CloudRow[]>;
  /** Tests sign-in, region, rights and quota, and creates nothing. */
  check(cloud: string): Promise<CloudResults['check']>;
  /** Dry run of a migration to or from a cloud. */
  plan(vm: string, options: CloudMigrateOptions & { readonly to: string }): Promise<CloudMovePlan>;
  /** Deletes what NovaCron created and nothing uses. */
  sweep(cloud: string, options?: { readonly dryRun?: boolean; readonly run?: string }):
    Promise<CloudResults['sweep']>;
  /** Runs the conformance suite on the account. `maxCost` is in US dollars, or `none`. */
  verify(cloud: string, options: CostLimit): Promise<CloudResults['verify']>;
  adopt(cloud: string, instance: string, options: {
    readonly as: string; readonly segment?: string;
  }): Promise<CloudResults['adopt']>;
  /** Changes a guest on a host so that it boots in every cloud, for drills and recoveries. */
  prepare(vm: string): Promise<CloudResults['prepare']>;
  /** Stops managing a VM in a cloud, and leaves it as it is. */
  release(vm: string): Promise<CloudResults['release']>;
}

export function readCloudName(text: string): CloudName {
  if (typeof text === 'string' && isCloudName(text)) return text;
  throw invalid(text, 'a cloud is aws:REGION, azure:REGION or gcp:REGION, e.g. aws:eu-west-1');
}

function readUsd(value: number | string, option: string): number {
  const amount = /^\$?(\d{1,9}(?:\.\d+)?)$/.exec(String(value))?.[1];
  if (amount !== undefined) return Number(amount);
  throw invalid(String(value), `${option} is an amount in US dollars, e.g. 25 or 0.50`);
}

/** The workflow's form of these options; undefined if none is given. */
export function cloudOptionsOf(
  options: CloudMigrateOptions, name: OptionName,
): CloudMoveOptions | undefined {
  if (cloudOptionNames.every((key) => options[key] === undefined)) return undefined;
  const { via, instanceType, maxCost, prepareGuest, trustGuest, healthText, bootTimeout } = options;
  if (prepareGuest === true && trustGuest === true) {
    throw new CodedError('input/invalid', `give ${name('prepareGuest')} or ${name('trustGuest')}`);
  }
  return checkInput({
    schema: cloudMoveOptions, source: 'options', fieldName: ([key]) => name(String(key)), value: {
      via, instanceType, healthText,
      guest: prepareGuest === true ? 'prepare' : trustGuest === true ? 'trust' : 'check',
      maxCost: maxCost === undefined ? undefined : readUsd(maxCost, name('maxCost')),
      bootTimeout: bootTimeout === undefined ? undefined : readDurationMs(
        { text: durationText(bootTimeout), option: name('bootTimeout'), bareUnit: 's' }),
    },
  });
}

async function operate<Op extends keyof CloudResults>(
  { backend, world, optionName }: ClientContext, value: CloudOperationInput & { readonly op: Op },
): Promise<CloudResults[Op]> {
  const input = checkInput({
    schema: cloudOperation, value, source: value.op, fieldName: ([key]) => optionName(String(key)),
  });
  const { runWorkflow } = await import('../temporal/runs.ts');
  const subject = 'cloud' in input ? input.cloud : input.vm;
  const outcome = await runWorkflow<CloudOutcome<CloudResults[Op]>>(await backend.temporal(), {
    type: manageCloudType, input, staticSummary: `${input.op} ${subject}`,
    workflowId: `cloud/${input.op}/${subject}/${readRequestId({ text: undefined, world })}`,
  });
  if (outcome.failure === null) return outcome.result;
  throw new CodedError(outcome.failure.code, outcome.failure.detail);
}

async function list({ backend }: ClientContext): Promise<CloudRow[]> {
  const { cloudDir } = await backend.config();
  const entries = await (await backend.ledger()).listVms();
  const added = cloudNames(cloudDir);
  return [...new Set([...added, ...entries.flatMap(({ cloud }) => cloud?.cloud ?? [])])]
    .map((name) => ({
      cloud: name, config: added.includes(name) ? readCloud(cloudDir, name) : null,
      vms: entries.flatMap(({ vm, cloud }) =>
        (cloud?.cloud === name ? { vm, instance: cloud.instance } : [])),
    }));
}

async function add(
  { backend, optionName }: ClientContext, cloud: CloudName, settings: Record<string, unknown>,
): Promise<string> {
  for (const key of ['credentialsFile', 'caFile']) {
    if (typeof settings[key] === 'string') settings[key] = resolve(settings[key]);
  }
  const config = checkInput({
    schema: cloudConfig, source: cloud, fieldName: ([key]) => optionName(String(key)),
    value: { ...settings, provider: providerOf(cloud), region: regionOf(cloud) },
  });
  const path = cloudFile((await backend.config()).cloudDir, cloud);
  await writeFileAtomically(
    { path, data: `${JSON.stringify(config, null, 2)}\n`, mode: publicFileMode });
  return path;
}

async function remove(context: ClientContext, cloud: CloudName): Promise<void> {
  const { cloudDir } = await context.backend.config();
  if (!cloudNames(cloudDir).includes(cloud)) throw new CodedError('cloud/unknown', cloud);
  const user = (await (await context.backend.ledger()).listVms())
    .find((entry) => entry.cloud?.cloud === cloud || entry.cloudMove?.to === cloud);
  if (user !== undefined) throw new CodedError('vm/in-cloud', `${user.vm} uses ${cloud}`);
  await rm(cloudFile(cloudDir, cloud));
}

export const cloudsOf = (context: ClientContext): Clouds => ({
  add: async (cloud, settings) => add(context, readCloudName(cloud), { ...settings }),
  remove: async (cloud) => remove(context, readCloudName(cloud)),
  list: () => list(context), standbys: standbysOf(context),
  check: async (cloud) => operate(context, { op: 'check', cloud: readCloudName(cloud) }),
  plan: async (vm, options) => operate(context, {
    op: 'plan', vm: readVmName(vm), to: options.to as CloudName,
    options: cloudOptionsOf(options, context.optionName),
  }),
  sweep: async (cloud, options) =>
    operate(context, { ...options, op: 'sweep', cloud: readCloudName(cloud) }),
  verify: async (cloud, { maxCost }) => operate(context, {
    op: 'verify', cloud: readCloudName(cloud),
    maxCost: maxCost === 'none' ? null : readUsd(maxCost, context.optionName('maxCost')),
  }),
  adopt: async (cloud, instance, { as, segment }) => operate(context,
    { op: 'adopt', cloud: readCloudName(cloud), instance, vm: readVmName(as), segment }),
  prepare: async (vm) => operate(context, { op: 'prepare', vm: readVmName(vm) }),
  release: async (vm) => operate(context, { op: 'release', vm: readVmName(vm) }),
});
