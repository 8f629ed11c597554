/** QEMU's migration over mutual TLS, set up as libvirt does it. */
import { copyFile, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { runCommand } from '../../command.ts';
import type { RunningQemu } from './qemu-process.ts';

/** The name in the certificate of both ends. */
export const peerHostname = 'peer';

export async function createPeerCertificates(dir: string): Promise<void> {
  const file = (name: string): string => join(dir, `${name}.pem`);
  const issue = (name: string, ...more: string[]): Promise<string> => runCommand([
    'openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes',
    '-subj', `/CN=${name}`, '-keyout', file(`${name}-key`), '-out', file(`${name}-cert`), ...more]);
  await mkdir(dir, { recursive: true });
  await issue('ca');
  await issue('server', '-CA', file('ca-cert'), '-CAkey', file('ca-key'),
    '-addext', 'basicConstraints=CA:FALSE', '-addext', `subjectAltName=DNS:${peerHostname}`);
  await copyFile(file('server-cert'), file('client-cert'));
  await copyFile(file('server-key'), file('client-key'));
  // Without this file QEMU spends up to seconds on generating the parameters.
  await runCommand(['openssl', 'genpkey', '-genparam', '-algorithm', 'DH',
    '-pkeyopt', 'group:ffdhe2048', '-out', file('dh-params')]);
}

export async function enableTls(
  dir: string, source: RunningQemu, target: RunningQemu,
): Promise<void> {
  for (const [{ control }, endpoint] of [[source, 'client'], [target, 'server']] as const) {
    await control.client.execute('object-add', {
      arguments: { 'qom-type': 'tls-creds-x509', id: endpoint, endpoint, dir } });
    await control.client.execute('migrate-set-parameters', {
      arguments: { 'tls-creds': endpoint, 'tls-hostname': peerHostname } });
  }
}
