/** Certificate ages for the compliance report. Only the authority's machine knows all of them. */
import type { Evidence } from '../../contracts/api/compliance.ts';
import { expiryState } from '../../lib/pki/expiry.ts';
import { readCertificates } from '../diagnosis/cluster-status.ts';

const dayMs = 86_400_000;

export async function certificateEvidence(
  config: Parameters<typeof readCertificates>[0], nowMs: number,
): Promise<Pick<Evidence, 'facts' | 'findings'>> {
  const rows = (await readCertificates(config)).map((one) => ({
    name: `${one.identity.role}/${one.identity.name}`, state: expiryState(one, nowMs), ...one }));
  return {
    facts: rows.map(({ name, notBeforeMs, notAfterMs }) =>
      `${name}: ${Math.floor((nowMs - notBeforeMs) / dayMs)} days old, `
      + `${Math.floor((notAfterMs - nowMs) / dayMs)} left`),
    findings: rows.flatMap(({ name, state }) => (state === 'valid' ? [] : `${name} is ${state}`)),
  };
}
