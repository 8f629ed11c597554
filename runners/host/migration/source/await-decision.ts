/**
 * Polls the ledger while the source's VM is paused after Quiesced, until it shows where the VM
 * runs. source-decision.ts interprets each entry.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../../../contracts/failures.ts';
import type { FailureReport } from '../../../../contracts/failures.ts';
import { whyTakenBack } from './give-up-cause.ts';
import {
  isLedgerFull, proposeUntilAnswered, readEntry, fullLedgerRetryMs,
} from '../ledger-steps.ts';
import type { SourceOptions } from '../ports.ts';
import {
  ledgerAnswerMs, nextSourceStep, DecisionTimeout, readyTimeoutMs,
} from './source-decision.ts';

/** A stop takes a few ms; one that waits for a volume may take a minute. */
const stopPollMs = 1_000;
/** How often the ledger is asked while nothing is heard, ms. */
export const pollEveryMs = 50;

/** The target's messages so far. */
export interface Heard {
  /** Why the target cannot continue; null if it can. */
  readonly failure: FailureReport | null;
  readonly isLinked: boolean;
  /** The target's VMM is running. */
  readonly runs: boolean;
  /** Resolves on the next message, or when the link ends. */
  readonly more: Promise<void>;
}

type MigrationOptions = Pick<
  SourceOptions, 'world' | 'vm' | 'migration' | 'epoch' | 'policy' | 'session' | 'log'>;

export interface GivenBack {
  readonly epoch: number;
  readonly volumePermit: string | undefined;
}

/** Waits for the decision; returns the epoch to resume under if the ledger gives the VM back. */
export async function awaitDecision(
  options: MigrationOptions, hear: () => Heard,
): Promise<'handed-over' | GivenBack | { readonly lost: string }> {
  const { world, vm, migration, epoch, session } = options;
  const answerMs = ledgerAnswerMs(session.snapshot());
  const timeout = new DecisionTimeout(world.nowMs(), answerMs);
  for (;;) {
    // Before the read: what the target did before it gave up is in the entry then.
    const heard = hear();
    const askedMs = world.nowMs();
    const entry = await readEntry(world, vm);
    const step = nextSourceStep({
      host: world.host, migration, epoch, entry,
      targetGaveUp: heard.failure !== null || !heard.isLinked, targetRuns: hear().runs,
      waitedMs: timeout.waitedMs({ askedMs, answeredMs: world.nowMs() }),
      selfDecisionMs: readyTimeoutMs(options.policy, answerMs),
    });
    switch (step.kind) {
      case 'handed-over':
        return step.kind;
      case 'resume':
        return { epoch: step.epoch, volumePermit: entry?.volumePermit };
      case 'lost':
        return { lost: step.reason };
      case 'propose-abort':
      case 'propose-revert': {
        const kind = step.kind === 'propose-abort' ? 'abort' : 'revert';
        // Without room in the ledger the target could not go on either.
        if (!(await askBack(options, kind, hear()))) timeout.begin(world.nowMs());
        break;
      }
      case 'wait':
        break;
    }
    await Promise.race([heard.more, world.sleep(pollEveryMs)]);
  }
}

/**
 * Waits for the VMM's reply to `stop`, unless the ledger gives the VM to another host meanwhile:
 * its lease has then stopped that VMM, which will never reply. Failure: ownership/refused.
 */
export async function unlessGivenAway<Stop>(
  { world, vm }: Pick<MigrationOptions, 'world' | 'vm'>, stopping: Promise<Stop>,
): Promise<Stop> {
  const over = new AbortController();
  const givenAway = async (): Promise<never> => {
    for (;;) {
      await sleep(stopPollMs, null, { signal: over.signal });
      const entry = await readEntry(world, vm);
      if (entry?.phase === 'owned' && entry.owner !== world.host) {
        throw new CodedError('ownership/refused', `${vm} was given to ${entry.owner}`);
      }
    }
  };
  return Promise.race([stopping, givenAway()]).finally(() => over.abort());
}

/** False when the ledger has no room to decide. */
async function askBack(
  { world, vm, migration, epoch, policy, log }: MigrationOptions, kind: 'abort' | 'revert',
  { failure, isLinked }: Heard,
): Promise<boolean> {
  const { code, detail } = whyTakenBack(failure, { ...policy, isLinked });
  try {
    const { accepted } = await proposeUntilAnswered(world, [{
      kind, vm, migration, epoch: kind === 'abort' ? epoch : epoch + 1,
      reason: `${code}: ${detail}`.slice(0, 500),
    }]);
    log.info({ kind, accepted }, 'asked the ledger to take the VM back');
    return true;
  } catch (error) {
    if (!isLedgerFull(error)) throw error;
    await world.sleep(fullLedgerRetryMs);
    return false;
  }
}
