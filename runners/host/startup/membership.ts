/** How a host joins the ledger and sends its heartbeat. */
import { createPublicKey } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../../contracts/failures.ts';
import type { LedgerEvent } from '../../../contracts/ownership.ts';
import type { HostContext } from '../host-context.ts';
import { HostRunner } from '../host-runner.ts';

const joinRetryMs = 500;

/** The event that registers this host; repeating it is the host's heartbeat. */
export function joinEvent({ facts, signingKey }: HostContext): LedgerEvent {
  const publicKeyPem = createPublicKey(signingKey).export({ type: 'spki', format: 'pem' });
  return { kind: 'join-host', facts, publicKeyPem: publicKeyPem.toString() };
}

/** Joins the ledger; waits while it is away. */
async function joinLedger(context: HostContext, event: LedgerEvent): Promise<void> {
  for (;;) {
    try {
      const [verdict] = await context.ledger.propose([event]);
      if (verdict?.accepted === true) return context.settings.take(verdict.settings);
      throw new CodedError(verdict?.code ?? 'ownership/refused', verdict?.reason ?? 'no verdict');
    } catch (error) {
      if (!(error instanceof CodedError && error.code === 'ownership/unreachable')) throw error;
      context.log.warn({ detail: error.detail }, 'waiting for the ledger');
      await sleep(joinRetryMs);
    }
  }
}

/** Joins the ledger. A removed host first gets rid of stale VMs, then fails with host/removed. */
export async function joinOrLeave(
  context: HostContext, event: LedgerEvent, runner: HostRunner,
): Promise<void> {
  await joinLedger(context, event).catch(async (error: unknown) => {
    const isRemoved = error instanceof CodedError && error.code === 'host/removed';
    if (isRemoved) await runner.leave(error.detail);
    throw error;
  });
}

/** Returns whether the ledger responded. */
export function sendHeartbeat(
  { ledger, settings, log }: HostContext, event: LedgerEvent, runner: HostRunner,
): Promise<boolean> {
  return ledger.propose([event]).then(async ([verdict]) => {
    if (verdict?.accepted === true) settings.take(verdict.settings);
    else if (verdict?.code === 'host/removed') await runner.leave(verdict.reason);
    return true;
  }).catch((error: unknown) => {
    log.debug({ error: String(error) }, 'the ledger did not take the heartbeat');
    return false;
  });
}
