/** The ledger of a fake datacentre on a real socket, with an authority, for tests of real clients. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import type { Role } from '../../../contracts/identity.ts';
import { createAuthority, issueCertificate } from '../../../lib/pki/certificates.ts';
import { createRevocationList, openRevocationList } from '../../../lib/pki/revocation.ts';
import { serveLedger } from '../../../runners/ledger/server.ts';
import type { FakeDatacentre } from './fake-datacentre.ts';

export async function servedCluster(folder: string, centre: FakeDatacentre) {
  const nowMs = Date.now();
  await createAuthority({ dir: folder, nowMs });
  const revokedPath = await createRevocationList({ dir: folder, nowMs });
  const issue = async (role: Role, addresses = ['127.0.0.1']) => {
    const { certPath, keyPath, caPath } =
      await issueCertificate({ dir: folder, identity: { role, name: role }, addresses, nowMs });
    return { certPath, keyPath, caPath };
  };
  const [tls, control, operator] = [await issue('ledger'), await issue('control'), await issue('operator')];
  const serve = (port: number) => serveLedger({
    core: centre.ledger.core, address: '127.0.0.1', port, tls,
    revoked: openRevocationList({ path: revokedPath, caPath: tls.caPath }),
    logger: pino({ level: 'silent' }),
  });
  let ledger = await serve(0);
  const { port } = ledger;
  /** Writes a configuration that reaches this ledger, and returns its path. */
  const write = (name: string, fields: object): string => {
    const path = join(folder, `${name}.json`);
    writeFileSync(path, JSON.stringify({ version: 1, payloadKeysPath: null, revokedPath,
      ledger: { address: '127.0.0.1', port }, ...fields }));
    return path;
  };
  return {
    issue, caPath: tls.caPath,
    stopLedger: () => ledger.close(),
    startLedger: async () => { ledger = await serve(port); },
    operatorConfig: (temporal: object) =>
      write('operator', { tls: operator, hosts: {}, temporal: { uiUrl: null, ...temporal } }),
    controlConfig: (fields: object) => write('control',
      { profile: 'lab', metrics: null, codec: null, buildId: 'b1', tls: control, ...fields }),
  };
}
export type ServedCluster = Awaited<ReturnType<typeof servedCluster>>;
