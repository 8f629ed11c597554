/**
 * The source's background work once the VM runs at the target: serves missing pages, then compares
 * its frozen memory with the data sent and its disks with the target's.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import type { VerificationMode } from '../../../../contracts/migration/verification.ts';
import { timing } from '../../../../contracts/limits.ts';
import type { SourceSession } from '../../../data-plane/sessions.ts';
import type { FrozenDisks } from '../ports.ts';

/** Calls `served` when the target has every page. */
export async function tendFrozenImage(options: {
  readonly missingPageCount: number;
  readonly exactness: VerificationMode | undefined;
  readonly session: Pick<SourceSession, 'servePostCopy' | 'checkImage' | 'checkDisks'>;
  /** Null where the target does not compare them. */
  readonly disks: FrozenDisks | null;
  readonly served: () => void;
  readonly log: Logger;
}): Promise<void> {
  const { missingPageCount, exactness, session, disks, served, log } = options;
  try {
    if (missingPageCount > 0) await session.servePostCopy();
  } catch (error) {
    log.error({ error: String(error) }, 'post-copy failed');
    return;
  }
  served();
  if (exactness === 'off') return;
  await sleep(timing.exactnessCheckAfterMs);
  const compared = async (what: string, compare: () => Promise<unknown>): Promise<void> => {
    try {
      log.info({ compared: await compare() }, `the frozen ${what} were compared`);
    } catch (error) {
      log.warn({ error: String(error) }, `the frozen ${what} were not compared`);
    }
  };
  await Promise.all([
    compared('pages', () => session.checkImage()),
    // Those of `before-resume` were compared before the start.
    disks === null || exactness === 'before-resume' ? null : compared('disks', async () => {
      await disks.serve();
      await session.checkDisks(disks.exports);
    }),
  ]);
}
