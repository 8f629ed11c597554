/**
 * Mails the failures in the audit log. Like a webhook, each recipient has a position in the log,
 * so one who is refused neither loses a message nor causes repeats for the others.
 */
import { hash } from 'node:crypto';
import { failureOfError } from '../../../client/failure-of-error.ts';
import type { AuditRecord } from '../../../contracts/api/audit.ts';
import type { FailureReport } from '../../../contracts/failures.ts';
import { emailRecordName, type StoredEmail } from '../../../contracts/monitoring/email.ts';
import type { Services } from '../services.ts';
import { failureText, isMailed } from './message.ts';
import { sendEmail } from './smtp.ts';

/** Failures with one cause seldom end in the same second. */
const gatherMs = 30_000;
/** After a message. Also after a refusal, because many wrong logins may lock the account. */
const pauseMs = 15 * 60_000;
const retryMs = 60_000;
const [batchSize, scanCountMax] = [1_000, 100_000];

export const pageUrlOf = ({ config }: Services): string | undefined =>
  config.publicUrl ?? config.web?.url;

/** A new recipient starts at the end of the log. The others get a waiting message without delay. */
export async function setRecipients({ positions }: Services, to: readonly string[]): Promise<void> {
  await positions.update('email-next', (next, size) => {
    for (const address of next.keys()) if (!to.includes(address)) next.delete(address);
    for (const address of to) next.set(address, Math.min(next.get(address) ?? size, size));
  });
  await positions.update('email-due', (due) => due.clear());
}

async function readFailures({ audit }: Services, from: number, until: number) {
  const found: AuditRecord[] = [];
  for (let first = from; first < until; first += batchSize) {
    const records = await audit.records(first, Math.min(first + batchSize, until));
    found.push(...records.filter(isMailed));
  }
  return found;
}

/** Only for `email show`, so mail goes on while the ledger is down. */
async function noteDelivery({ state, now }: Services, to: string, failure: FailureReport | null) {
  await state.email.update((records) => {
    const stored = records.get(emailRecordName);
    if (stored === undefined) return;
    const deliveries = stored.deliveries.map((one) =>
      (one.to !== to ? one : failure === null ? { to, sentAtMs: now() } : { ...one, failure }));
    records.set(emailRecordName, { ...stored, deliveries });
  }).catch(() => undefined);
}

/** The part of the log that is due for a recipient, or null. */
function dueRange({ audit, positions, now }: Services, to: string) {
  const waitMs = (positions.of('email-due').get(to) ?? 0) - now();
  const from = Math.max(positions.of('email-next').get(to) ?? audit.size, audit.first);
  // A much longer wait comes from a clock that was wrong.
  return (waitMs > 0 && waitMs < 2 * pauseMs) || from >= audit.size ? null
    : { from, until: Math.min(audit.size, from + scanCountMax) };
}

async function mailTo(services: Services, stored: StoredEmail, to: string): Promise<void> {
  const { audit, positions, now, log } = services;
  // The claim may bring the positions of another server.
  const claimRange = async () =>
    (dueRange(services, to) && await positions.claim('email') ? dueRange(services, to) : null);
  const range = await claimRange();
  if (range === null) return;
  const delay = (ms: number) => positions.update('email-due', (due) => due.set(to, now() + ms));
  const pass = () => positions.update('email-next',
    (next) => next.has(to) && next.set(to, Math.max(next.get(to)!, range.until)));
  const found = await readFailures(services, range.from, range.until);
  const [first] = found;
  if (first === undefined) return void await pass();
  if (Math.abs(now() - first.atMs) < gatherMs || (await claimRange())?.from !== range.from) return;
  // Before sending, because a slow mail server may outlast the claim.
  await delay(pauseMs);
  const id = hash('sha256', [audit.head().verifierKey, to, first.atMs, found.length].join());
  const message = { id, ...failureText(found, pageUrlOf(services)) };
  const failure = await sendEmail(services, stored, [to], message).then(() => null, failureOfError);
  if (failure === null) await pass();
  else log.warn({ to, code: failure.code }, `an e-mail failed; will retry: ${failure.detail}`);
  if (failure?.code === 'email/unreachable') await delay(retryMs);
  await noteDelivery(services, to, failure);
}

/** One round of delivery. */
export async function mailFailures(services: Services): Promise<void> {
  const { state, positions, audit } = services;
  const stored = () => state.email.records.get(emailRecordName);
  // A restored backup may lack a position, or have one beyond its log.
  const isLost = (to: string) => (positions.of('email-next').get(to) ?? Infinity) > audit.size;
  for (const to of stored()?.settings.to ?? []) {
    if (isLost(to)) await state.email.latest();
    const current = stored();
    if (!current?.settings.to.includes(to)) continue;
    if (isLost(to)) {
      await positions.update('email-next',
        (next, size) => next.set(to, Math.min(next.get(to) ?? size, size)));
    }
    await mailTo(services, current, to);
  }
}
