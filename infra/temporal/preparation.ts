/**
 * Prepares the namespace of an existing Temporal cluster, and waits while that cluster starts.
 * Without admin rights it does what it may, and fails only if something is left for an
 * administrator, with the commands for that.
 */
import type { Client } from '@temporalio/client';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { failureOfError, grpcErrorOf, grpcStatus } from '../../client/failure-of-error.ts';
import { connectTemporal } from '../../client/temporal/connection.ts';
import { temporalTarget } from '../../client/temporal/target.ts';
import type { TemporalTarget } from '../../client/temporal/target.ts';
import { requireSearchAttributes } from '../../client/temporal/search-attributes.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import { retryOnError } from '../../lib/poll.ts';
import { createSchedules, registerNamespace, registerSearchAttributes } from './namespace.ts';

/** A cluster needs some ten seconds to start, and ten more until all parts know a new namespace. */
const waitMsMax = 120_000;
/** A check of the attributes takes seven queries, and Temporal allows ten a second by default. */
const retryEveryMs = 1_000;

/** Other fields belong to the process whose configuration it is. */
const configFile = z.looseObject({ temporal: z.looseObject(temporalTarget.shape) });

/** True if the call needs rights that these credentials lack, or the server does not offer it. */
const needsAdmin = (error: unknown): boolean => {
  const code = grpcErrorOf(error)?.code;
  return code === grpcStatus.permissionDenied || code === grpcStatus.unimplemented;
};

const withRetries = <T>(work: () => Promise<T>): Promise<T> => retryOnError(work, {
  timeoutMs: waitMsMax, intervalMs: retryEveryMs,
  isTransient: (error) => !needsAdmin(error)
    && !['temporal/refused', 'input/invalid'].includes(failureOfError(error).code),
});

/** Returns null if the step needs an administrator. */
const asAdmin = <T>(work: () => Promise<T>): Promise<T | null> =>
  withRetries(work).catch((error: unknown) => {
    if (needsAdmin(error)) return null;
    throw error;
  });

async function requireNamespace(client: Client): Promise<void> {
  const { namespace } = client.options;
  await client.workflowService.describeNamespace({ namespace }).catch((error: unknown) => {
    if (grpcErrorOf(error)?.code !== grpcStatus.notFound && !needsAdmin(error)) throw error;
    throw new CodedError('temporal/unprepared', `${namespace} does not exist, or these credentials `
      + 'may not use it. An administrator creates it with `temporal operator namespace create '
      + `--namespace ${namespace}\`, or in Temporal Cloud's UI, and grants write access`);
  });
}

/** Returns true if the namespace is new. */
async function prepare(client: Client): Promise<boolean> {
  const isNew = await asAdmin(() => registerNamespace(client));
  if (isNew === null) await requireNamespace(client);
  const added = await asAdmin(() => registerSearchAttributes(client));
  await withRetries(() => createSchedules(client));
  if (added === null) await requireSearchAttributes(client);
  // Temporal refuses new attributes until it has refreshed its cache.
  else await asAdmin(() => requireSearchAttributes(client));
  return isNew === true;
}

/** Creates whatever is missing of the namespace, its search attributes and its schedule. */
export async function prepareNamespace(temporal: TemporalTarget): Promise<{ isNew: boolean }> {
  const client = await withRetries(() => connectTemporal(temporal, null));
  return { isNew: await prepare(client).finally(() => client.connection.close()) };
}

/** Reads the key `temporal` from the configuration of any process. */
export const readTemporalTarget = (path: string): TemporalTarget =>
  readConfigFile({ path, schema: configFile }).temporal;
