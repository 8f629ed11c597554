/** When a certificate is renewed, and when its expiry deserves a warning. Pure. */
import { lifeMsOf } from './certificates.ts';
import type { IssuedCertificate } from './certificates.ts';

const dayMs = 86_400_000;
/** A certificate of years needs no warning for months. */
const warnMsMax = 30 * dayMs;

/** Renewal starts with a third of the life left: 30 days of retries for a 90-day certificate. */
export const renewAtMs = (certificate: IssuedCertificate): number =>
  certificate.notAfterMs - lifeMsOf(certificate) / 3;

export type ExpiryState = 'valid' | 'expiring' | 'expired';

/** `expiring`: under a quarter of the life is left, so automatic renewal is absent or failing. */
export function expiryState(certificate: IssuedCertificate, nowMs: number): ExpiryState {
  const leftMs = certificate.notAfterMs - nowMs;
  if (leftMs <= 0) return 'expired';
  return leftMs < Math.min(lifeMsOf(certificate) / 4, warnMsMax) ? 'expiring' : 'valid';
}

/** The same for a certificate of the authority itself. The alert rule uses these 30 days too. */
export const authorityExpiryState = (notAfterMs: number, nowMs: number): ExpiryState =>
  (notAfterMs <= nowMs ? 'expired' : notAfterMs - nowMs < warnMsMax ? 'expiring' : 'valid');

/** "expires in 89 days", "expired 3 min ago". */
export function expiryText({ notAfterMs }: { readonly notAfterMs: number }, nowMs: number): string {
  const ms = Math.abs(notAfterMs - nowMs);
  const units = [[dayMs, 'days'], [3_600_000, 'h'], [60_000, 'min']] as const;
  const [unitMs, unit] = units.find(([length]) => ms >= 2 * length) ?? [1_000, 's'];
  const span = `${Math.floor(ms / unitMs)} ${unit}`;
  return notAfterMs > nowMs ? `expires in ${span}` : `expired ${span} ago`;
}
