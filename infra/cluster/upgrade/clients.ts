/** Short connections to the ledger and Temporal, which an upgrade restarts between two calls. */
import type { Client } from '@temporalio/client';
import { z } from 'zod';
import { openLedger } from '../../../client/ledger/client.ts';
import { connectTemporal, pingTemporal } from '../../../client/temporal/connection.ts';
import { ledgerField, tlsField } from '../../../contracts/input/fields.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { openRevocationList } from '../../../lib/pki/revocation.ts';
import { readTemporalTarget } from '../../temporal/preparation.ts';
import { configPath, type Machine } from '../machine.ts';

const pingMsMax = 3_000;
const callMsMax = 60_000;

const ledgerKeys = z.looseObject({ ledger: ledgerField, tls: tlsField, revokedPath: z.string() });

/** As the operator on the first machine, and elsewhere as the host. */
export async function askLedger<T>(
  { layout, founder }: Machine,
  ask: (ledger: Awaited<ReturnType<typeof openLedger>>) => Promise<T>,
): Promise<T> {
  const path = configPath(layout, founder === null ? 'host' : 'operator');
  const { ledger: place, tls, revokedPath } = readConfigFile({ path, schema: ledgerKeys });
  const revoked = openRevocationList({ path: revokedPath, caPath: tls.caPath });
  const ledger = await openLedger({ ...place, tls, revoked });
  return ask(ledger).finally(() => ledger.close());
}

export async function askTemporal<T>(
  { layout }: Machine, ask: (client: Client) => Promise<T>,
): Promise<T> {
  const target = readTemporalTarget(configPath(layout, 'operator'));
  await pingTemporal(target, pingMsMax);
  const client = await connectTemporal(target, null);
  return client.withDeadline(Date.now() + callMsMax, () => ask(client))
    .finally(() => client.connection.close());
}
