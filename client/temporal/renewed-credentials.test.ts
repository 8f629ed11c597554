/** A Temporal client against a TLS server that records which certificate each connection shows. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createSecureServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import { expect, it, onTestFinished } from 'vitest';
import { createAuthority, issueCertificate } from '../../lib/pki/certificates.ts';
import { pollUntil } from '../../lib/poll.ts';
import { serverTlsOptions } from '../../lib/pki/tls.ts';
import { checkTemporal, connectTemporal } from './connection.ts';

async function serve(serverAddress: string) {
  const dir = mkdtempSync(join(tmpdir(), 'novacron-credentials-'));
  await createAuthority({ dir, nowMs: Date.now() });
  const issue = (role: 'temporal' | 'control') => issueCertificate(
    { dir, identity: { role, name: 'one' }, addresses: [serverAddress], nowMs: Date.now() });
  const sockets: TLSSocket[] = [];
  const serials: string[] = [];
  const server = createSecureServer(serverTlsOptions(await issue('temporal')));
  // UNIMPLEMENTED, which the SDK accepts for its first call.
  server.on('stream', (stream) => stream.on('error', () => undefined).respond(
    { 'content-type': 'application/grpc', 'grpc-status': '12' }, { endStream: true }));
  server.on('secureConnection', (socket) => {
    sockets.push(socket);
    serials.push(socket.getPeerCertificate().serialNumber.toLowerCase());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const cut = (): void => sockets.splice(0).forEach((socket) => socket.destroy());
  onTestFinished(() => {
    cut();
    server.close();
    rmSync(dir, { recursive: true });
  });
  const { certPath, keyPath, caPath, serial } = await issue('control');
  const connect = (serverName: string | null = null) => connectTemporal({
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`, namespace: 'default',
    tls: { certPath, keyPath, caPath, serverName },
  }, null);
  return { connect, issue, cut, serial, serials };
}

it('presents a replaced certificate on its next connection', async () => {
  const { connect, issue, cut, serial, serials } = await serve('127.0.0.1');
  const { connection } = await connect();
  onTestFinished(() => connection.close());
  expect(serials).toEqual([serial]);
  const next = await issue('control');
  await pollUntil(async () => {
    cut();
    await checkTemporal(connection, 'default').catch(() => undefined);
    return serials.includes(next.serial);
  }, { timeoutMs: 15_000, intervalMs: 500 });
  expect(serials.at(-1)).toBe(next.serial);
});

it('checks the server against its address, or against serverName', async () => {
  const { connect } = await serve('temporal.example.net');
  await (await connect('temporal.example.net')).connection.close();
  await expect(connect()).rejects.toMatchObject({ code: 'temporal/unreachable' });
}, 40_000);
