/**
 * A port forward into or out of a network namespace: copies bytes between a TCP address and a unix
 * socket, which belongs to no namespace. Two forwards in a row bring a lab service to this
 * machine's loopback. It does no access control; the services have their own TLS. With
 * credentials it acts as a TLS client of the control worker, for a browser that has no certificate.
 *
 *   node lab/port-forward.ts
 * '[{"listen":{"path":"…"},"connect":{"address":"127.0.0.1","port":7233}}]'
 */
import { connect, createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { connect as connectSecured } from 'node:tls';
import { rmSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { z } from 'zod';
import { openRevocationList } from '../lib/pki/revocation.ts';
import { clientTlsOptions } from '../lib/pki/tls.ts';

const credentials = z.strictObject({
  tls: z.strictObject({ certPath: z.string(), keyPath: z.string(), caPath: z.string() }),
  revokedPath: z.string(),
});
const tcpEnd = z.strictObject({ address: z.string(), port: z.int() });
const unixEnd = z.strictObject({ path: z.string() });
const passageShape = z.strictObject({
  listen: z.union([tcpEnd, unixEnd]), connect: z.union([tcpEnd, unixEnd]),
  credentials: credentials.optional(),
});
/** From where to where. */
export type Passage = z.infer<typeof passageShape>;

const endOf = (end: Passage['listen']): { path: string } | { host: string; port: number } =>
  'path' in end ? { path: end.path } : { host: end.address, port: end.port };

/** How a passage reaches what is behind it. */
function wayOnwards({ connect: onwards, credentials: own }: Passage): () => Socket {
  if (own === undefined) return () => connect({ ...endOf(onwards), allowHalfOpen: true });
  const options = clientTlsOptions({
    material: own.tls, expected: [{ role: 'control' }],
    revoked: openRevocationList({ path: own.revokedPath, caPath: own.tls.caPath }),
  });
  return () => connectSecured({ ...endOf(onwards), ...options });
}

/** Opens one passage. */
export async function openForward(passage: Passage): Promise<Server> {
  const { listen } = passage;
  const reach = wayOnwards(passage);
  if ('path' in listen) rmSync(listen.path, { force: true });
  const server = createServer({ allowHalfOpen: true }, (inner) => {
    const outer = reach();
    inner.pipe(outer).pipe(inner);
    for (const [one, other] of [[inner, outer], [outer, inner]] as const) {
      one.on('error', () => other.destroy());
      one.on('close', () => other.destroy());
    }
  });
  return await new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(endOf(listen), () => resolve(server));
  });
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const passages = z.array(passageShape).min(1).parse(JSON.parse(process.argv[2] ?? '[]'));
  for (const one of passages) await openForward(one);
  process.stdout.write(`${JSON.stringify({ msg: 'ready', passages: passages.length })}\n`);
}
