/** Expiry of a process's own certificate and of its authority's, as metrics for alerting. */
import { Gauge } from 'prom-client';
import type { Registry } from 'prom-client';
import { readAuthorityExpiries } from '../lib/pki/authority-expiry.ts';
import { readCertificate, type TlsMaterial } from '../lib/pki/certificates.ts';
import { expiryState } from '../lib/pki/expiry.ts';
import { registerCollected } from './metrics/collected.ts';

/** Reads the file at each scrape, so renewals show. An unreadable one counts as expired. */
export function registerCertificateMetrics(registry: Registry, tls: TlsMaterial): void {
  const read = () => readCertificate(tls.certPath).catch(() => null);
  new Gauge({
    name: 'novacron_certificate_expiry_seconds', registers: [registry],
    help: "Time until this process's certificate expires; 0 or less once it has",
    async collect() {
      const { notAfterMs = Date.now() } = await read() ?? {};
      this.set(Math.round((notAfterMs - Date.now()) / 1_000));
    },
  });
  new Gauge({
    name: 'novacron_certificate_renewal_overdue', registers: [registry],
    help: '1 once the certificate has less than a quarter of its life, and under 30 days, left',
    async collect() {
      const certificate = await read();
      this.set(Number(certificate === null || expiryState(certificate, Date.now()) !== 'valid'));
    },
  });
  registerCollected(registry, () => readAuthorityExpiries(tls), [{
    name: 'novacron_authority_expiry_seconds', labelNames: ['certificate'],
    help: "Time until the authority's `root` ends, and the `intermediate` from your own authority",
    samples: (all) => all.map(({ certificate, notAfterMs }) =>
      [{ certificate }, Math.round((notAfterMs - Date.now()) / 1_000)]),
  }]);
}
