/** A guest that is written to from outside when its host goes, and what its next boot still has. */
import { OutsideClient } from '../../lab/client/outside-client.ts';
import type { ReadBack } from '../../lab/client/redis-writer.ts';
import type { WitnessStatus } from '../../lab/client/witness-line.ts';
import { until } from './move-stage.ts';
import type { StageGuest } from './move-stage.ts';

/** A client of its own, for connections end with their host, and how the guest was before. */
export interface WritingClient {
  readonly client: OutsideClient;
  readonly first: WitnessStatus;
}

/** Resolves when it writes. */
export async function writingClient({ stage: { lab }, address }: StageGuest): Promise<WritingClient> {
  const client = await OutsideClient.whenGuestAnswers({
    labId: lab.id, namespace: lab.plan.clientNamespace, address, writeEveryMs: 10, echoEveryMs: 50,
  }, 20_000);
  const first = await client.witness({ op: 'status' });
  await client.startWriting();
  return { client, first };
}

/** Enough acknowledged writes for a loss to be seen. */
export const untilWritten = ({ client }: WritingClient): Promise<true> =>
  until('writes', async () => ((await client.report()).ackedWrites > 20 ? true : null), 20_000);

/** Waits for another boot of the guest, then for its database, which answers later. */
export async function untilServedAnew(
  { client, first }: WritingClient,
): Promise<{ readonly boot: WitnessStatus; readonly read: ReadBack }> {
  const boot = await until('its service answers elsewhere', async () => {
    const status = await client.probe();
    return status !== null && status.bootId !== first.bootId ? status : null;
  }, 90_000);
  return { boot, read: await client.readBackAfterBoot() };
}
