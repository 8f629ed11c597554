/**
 * Prepares a Temporal namespace for NovaCron: `node infra/temporal/prepare.ts --config FILE`, where
 * FILE is the configuration of a control worker or an operator. Registers the namespace, search
 * attributes and schedule if they are missing. Waits while the cluster starts; prints a line with
 * msg "prepared".
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { connectTemporal, temporalTarget } from '../../client/temporal/connection.ts';
import type { TemporalTarget } from '../../client/temporal/connection.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import { prepareNamespace, registerNamespace } from './namespace.ts';

/**
 * A cluster that starts needs some ten seconds, a namespace is known to all its parts in ten more.
 */
const waitMsMax = 120_000;
const retryEveryMs = 500;

/** Other fields belong to the process whose configuration it is. */
const configFile = z.looseObject({ temporal: z.looseObject(temporalTarget.shape) });

const readTarget = (path: string): TemporalTarget =>
  readConfigFile({ path, schema: configFile }).temporal;

/** Tries until it works; the last failure after `waitMsMax`. */
async function withRetries<T>(work: () => Promise<T>): Promise<T> {
  for (const end = performance.now() + waitMsMax;;) {
    try {
      return await work();
    } catch (error) {
      const isOurs = error instanceof CodedError && error.code !== 'temporal/unreachable';
      if (isOurs || performance.now() > end) throw error;
      await sleep(retryEveryMs);
    }
  }
}

const flag = process.argv.indexOf('--config');
const path = flag < 0 ? undefined : process.argv[flag + 1];
try {
  if (path === undefined) throw new CodedError('input/invalid', 'no configuration: --config FILE');
  const target = readTarget(path);
  const client: Client = await withRetries(() => connectTemporal(target, null));
  const isNew = await withRetries(() => registerNamespace(client));
  await withRetries(() => prepareNamespace(client));
  await client.connection.close();
  const { address, namespace } = target;
  process.stdout.write(`${JSON.stringify({ msg: 'prepared', address, namespace, isNew })}\n`);
} catch (error) {
  process.stderr.write(`prepare: ${(error as Error).message}\n`);
  process.exitCode = 1;
}
