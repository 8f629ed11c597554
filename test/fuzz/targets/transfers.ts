/** A host's answer to a request for an image or a boot file. */
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import { zstdCompressSync } from 'node:zlib';
import { scratchPath, type Targets } from '../target.ts';

export const fileAnswer = (body: Buffer, headers: Record<string, string> = {}): Buffer => {
  const lines = Object.entries({
    'etag': '4-1', 'image-bytes': '4', 'allocated-bytes': '512', 'transfer-encoding': 'chunked',
    ...headers,
  }).map(([name, value]) => `${name}: ${value}\r\n`).join('');
  const head = `HTTP/1.1 200 OK\r\n${lines}\r\n${body.length.toString(16)}\r\n`;
  return Buffer.concat([Buffer.from(head), body, Buffer.from('\r\n0\r\n\r\n')]);
};

/** Fetches from a host on loopback, which gives the same answer to every request. */
export async function fileFetchers() {
  const { createAuthority, issueCertificate } = await import('../../../lib/pki/certificates.ts');
  const { serverTlsOptions } = await import('../../../lib/pki/tls.ts');
  const { fetchImages } = await import('../../../runners/host/images/image-transfer.ts');
  const { bootFileFetcher } = await import('../../../runners/host/incoming/boot-file-transfer.ts');
  const home = mkdtempSync(scratchPath('host-'));
  const [dir, stateDir, nowMs] = [`${home}/ca`, `${home}/state`, Date.now()];
  await createAuthority({ dir, nowMs });
  const tls = await issueCertificate(
    { dir, identity: { role: 'host', name: 'h1' }, addresses: [], nowMs });
  let said: Buffer;
  const server = createServer(serverTlsOptions(tls), (socket) => {
    socket.on('error', () => undefined).once('data', () => socket.end(said));
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const { port: peerPort } = server.address() as AddressInfo;
  const facts = { name: 'h1', migrationAddress: '127.0.0.1', peerPort };
  const host = {
    config: { tls, stateDir, imageDirectories: [stateDir] }, log: { info() {} },
    ledger: { listHosts: async () => [{ facts }] }, revoked: { isRevoked: () => false },
  } as never;
  const answering = (fetch: (path: string) => Promise<void>) => (answer: Buffer) => {
    said = answer;
    rmSync(stateDir, { recursive: true, force: true });
    mkdirSync(stateDir);
    return fetch(`${stateDir}/a`);
  };
  return {
    image: answering((path) => fetchImages(host,
      { vm: 'db', imageSources: { [path]: 'h1' }, signal: new AbortController().signal } as never)),
    kernel: answering((path) => bootFileFetcher(host, { name: 'db', host: 'h1' } as never)(
      { name: 'kernel', sizeBytes: 4, sha256: '' }, path)),
  };
}

export const transferTargets: Targets = {
  'transfer-answers': async () => {
    const { image, kernel } = await fileFetchers();
    const data = Buffer.from('data');
    return {
      seeds: [fileAnswer(zstdCompressSync(data)), fileAnswer(data, { kind: 'kernel' }),
        'HTTP/1.1 404 /a:%20no%20such%20file\r\n\r\n'],
      // A host's refusal is a valid answer.
      parse: (input) => (input.includes('kernel') ? kernel : image)(input).catch(
        (error: NodeJS.ErrnoException) => { if (error.code !== 'vm/image-refused') throw error; }),
    };
  },
};
