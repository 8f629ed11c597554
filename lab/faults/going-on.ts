/**
 * How soon a move goes on after a fault, as who watches it sees it: another phase, more bytes or
 * more pages compared. For that Temporal, a control worker and the host have to be back.
 */
import type { Client } from '@temporalio/client';
import type { MigrationId } from '../../contracts/identity.ts';
import { viewMigration } from '../../client/temporal/migration.ts';
import type { MigrationView } from '../../client/temporal/migration.ts';
import { pollUntil } from '../../lib/poll.ts';
import { within } from './waiting.ts';

const pollMsMax = 2_000;

/** Differs when the move has gone on between two looks. Pure. */
export const placeIn = ({ status, check }: MigrationView): string => JSON.stringify([
  status.phase, status.progress?.diskBytesDone, status.progress?.bytesOnWire, check?.pagesDone,
]);

/** Where a move is now; null when nobody says. */
export const placeOfMove = (client: Client, migration: MigrationId): Promise<string | null> =>
  within(viewMigration(client, migration).then(placeIn), pollMsMax);

/** Resolves when the move is elsewhere than at `place`; null after `msMax`. */
export const movedOn = (
  client: Client, migration: MigrationId,
  { place, msMax }: { readonly place: string | null; readonly msMax: number },
): Promise<string | null> => pollUntil(async () => {
  const now = await placeOfMove(client, migration);
  return now === place ? null : now;
}, { timeoutMs: msMax });
