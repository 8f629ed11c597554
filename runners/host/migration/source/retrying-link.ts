/**
 * Opens a migration's control link. The target was reachable a moment ago, so an outage or a runner
 * restart is waited out. The negotiated features are passed to the engine, whose lanes open next.
 */
import { CodedError } from '../../../../contracts/failures.ts';
import { timing } from '../../../../contracts/limits.ts';
import type { SourceSession, TargetFeatures } from '../../../data-plane/sessions.ts';
import type { MigrationWorld, PeerConversation, SourceOptions } from '../ports.ts';

/** Between two tries, ms. */
const retryEveryMs = 250;
const away: ReadonlySet<string> = new Set(['host/unreachable', 'link/lost']);

/** What the engine has to know of it. */
const engineKnows = (link: PeerConversation): TargetFeatures => ({
  shortLists: link.knows('short-lists'), packedDisks: link.knows('packed-disks'),
  prefixes: link.knows('prefixes'), filler: link.knows('filler'),
  renewableDisks: link.knows('renewable-disks'), listFiller: link.knows('list-filler'),
});

/** Failures: those of `openLink`, at once where waiting does not help. */
export async function openWithRetry(
  options: Pick<SourceOptions, 'openLink'> & {
    readonly world: Pick<MigrationWorld, 'nowMs' | 'sleep'>;
    readonly session: Pick<SourceSession, 'agree'>;
  },
  isOver: () => boolean,
): Promise<PeerConversation> {
  const { openLink, session, world } = options;
  const until = world.nowMs() + timing.linkAwayMsMax;
  for (;;) {
    try {
      const link = await openLink();
      session.agree(engineKnows(link));
      return link;
    } catch (error) {
      const isAway = error instanceof CodedError && away.has(error.code);
      if (!isAway || isOver() || world.nowMs() >= until) throw error;
    }
    await world.sleep(retryEveryMs);
  }
}
