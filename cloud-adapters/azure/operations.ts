/** Calls to Resource Manager: long-running operations, and reads from replicas that may lag. */
import { createPipelineRequest } from '@azure/core-rest-pipeline';
import type { HttpHeaders, PipelineResponse } from '@azure/core-rest-pipeline';
import type { CloudKey } from '../../contracts/cloud/adapter.ts';
import { CloudError, isCloudError, isPassing } from '../../contracts/cloud/errors.ts';
import { formatMillis } from '../../contracts/units.ts';
import { ifFound } from '../session.ts';
import type { Azure } from './account.ts';
import { failedOperation, toCloudError } from './errors.ts';
import { markedTags } from './marks.ts';

/** Longer than the three minutes for which Azure reserves a NIC for a VM that never came. */
const passingMsMax = 10 * 60_000;

/** The resource group and the name in a resource id. */
export const located = (id = ''): [string, string] =>
  [id.split('/')[4] ?? '', id.split('/').at(-1) ?? ''];

/** Azure changes the case of names and ids at will. */
export const isSame = (a: string | undefined, b: string | undefined): boolean =>
  a?.toLowerCase() === b?.toLowerCase();

/** A GET for which the SDK has no method. Undefined while the answer is 202. */
export const getJson = <T>(azure: Azure, operation: string, url: string): Promise<T | undefined> =>
  azure.session.read(operation, async (abortSignal) => {
    const response = await azure.compute.pipeline
      .sendRequest(azure.http, createPipelineRequest({ url, abortSignal }));
    return response.status === 202 ? undefined : JSON.parse(response.bodyAsText || '{}') as T;
  });

export interface CallOptions {
  readonly abortSignal: AbortSignal;
  readonly onResponse?: (response: PipelineResponse) => void;
}

export const listAll = <T>(
  { session }: Azure, operation: string, list: (options: CallOptions) => AsyncIterable<T>,
): Promise<T[]> => session.read(operation, (abortSignal) => Array.fromAsync(list({ abortSignal })));

/** Undefined only if Azure denies the resource twice, with the listing lag in between. */
export async function ifExists<T>({ session }: Azure, call: () => Promise<T>):
Promise<T | undefined> {
  const found = await ifFound(call());
  if (found !== undefined) return found;
  await session.poll(async () => false, session.lagMs);
  return await ifFound(call());
}

/** For a resource that is known to exist. */
export const onceVisible = async <T>({ session }: Azure, call: () => Promise<T>): Promise<T> =>
  await session.poll(() => ifFound(call()), passingMsMax) ?? await call();

/** Repeats an attempt for minutes while it returns an error that may pass. */
export async function outlast<T extends object | true>(
  { session }: Azure, attempt: () => Promise<T | CloudError>,
): Promise<T> {
  const result = await session.poll(async () => {
    const outcome = await attempt();
    return !isPassing(outcome) && outcome;
  }, passingMsMax) ?? await attempt();
  if (!isCloudError(result)) return result;
  throw !isPassing(result) ? result : new CloudError('rejected',
    `${result.detail} (still so after ${formatMillis(passingMsMax)})`, result.providerCode);
}

type Submit = (options: CallOptions) => { submitted(): Promise<void> };

export interface Finished {
  readonly resultUrl: string | undefined;
}

/**
 * Submits a long-running operation and follows it. It returns the error with which the operation
 * ended, or was put off. The SDK's poller is not used: it counts one lost poll as a failed
 * operation, and drops the error's code.
 */
export async function tryOperation(azure: Azure, operation: string, submit: Submit):
Promise<Finished | CloudError> {
  let headers: HttpHeaders | undefined;
  const putOff = await azure.session.change(operation, (abortSignal) =>
    submit({ abortSignal, onResponse: (response) => ({ headers } = response) }).submitted()
      .catch((error: unknown) => {
        const known = toCloudError(error, operation);
        if (known.kind === 'not-yet') return known;
        throw error;
      }));
  if (isCloudError(putOff)) return putOff;
  const resultUrl = headers?.get('location');
  const statusUrl = headers?.get('azure-asyncoperation') ?? resultUrl;
  if (statusUrl === undefined) return { resultUrl };
  return await azure.session.until<Finished | CloudError>(operation, async () => {
    const state = await getJson<{ status?: string; error?: { code: string; message: string } }>(
      azure, 'operations.get', statusUrl);
    if (state === undefined) return false;
    const { status = 'Succeeded', error } = state;
    return status === 'Failed' || status === 'Canceled'
      ? failedOperation(operation, error?.code ?? status, error?.message)
      : status === 'Succeeded' && { resultUrl };
  });
}

export const operate = (azure: Azure, operation: string, submit: Submit): Promise<Finished> =>
  outlast<Finished>(azure, () => tryOperation(azure, operation, submit));

interface Provisioned {
  readonly id?: string;
  readonly provisioningState?: string;
  /** Of a copy that goes on in the background. */
  readonly completionPercent?: number;
}

/** The operations that the SDK has for every type of resource. */
export interface Collection<T> {
  get(group: string, name: string, options: CallOptions): Promise<T>;
  createOrUpdate(group: string, name: string, body: T, options: CallOptions): ReturnType<Submit>;
  delete(group: string, name: string, options: CallOptions): ReturnType<Submit>;
}

/** Creates the resource unless it exists, and waits until it is ready. `type` names the calls. */
export async function ensure<T extends Provisioned>(
  azure: Azure, [type, collection]: readonly [string, Collection<T>],
  { name, key, body }: { name: string; key: CloudKey; body: NoInfer<Omit<T, 'location'>> },
): Promise<T & { id: string }> {
  const { session, group, config: { owner, region } } = azure;
  const get = (): Promise<T> =>
    session.read(`${type}.get`, (abortSignal) => collection.get(group, name, { abortSignal }));
  // A PUT would also undo later changes, and is the way to retry a resource that failed.
  if (((await ifFound(get()))?.provisioningState ?? 'Failed') === 'Failed') {
    const whole = { ...body, location: region, tags: markedTags(owner, key.run, { type, name }) };
    await operate(azure, `${type}.createOrUpdate`, (options) =>
      collection.createOrUpdate(group, name, whole as unknown as T, options));
  }
  return await session.until(`${type} ${name}`, async () => {
    const resource = await onceVisible(azure, get);
    const { provisioningState: state, completionPercent = 100 } = resource;
    if (state === 'Failed') throw new CloudError('not-yet', `${type} ${name} failed to provision`);
    return state === 'Succeeded' && completionPercent === 100 && resource as T & { id: string };
  });
}
