/** A client of a site's replica outlives machines that fall silent, and finds the next one. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import type { SiteName } from '../../contracts/identity.ts';
import type { SiteEvent } from '../../contracts/sites/ownership.ts';
import { createAuthority, issueCertificate } from '../../lib/pki/certificates.ts';
import { createRevocationList, openRevocationList } from '../../lib/pki/revocation.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import { connectSite } from '../../client/site-client.ts';
import type { TlsMaterial } from '../../lib/pki/tls.ts';
import { pbftLimits } from '../../runners/group/pbft/limits.ts';
import type { SiteReplica } from '../../runners/site/replica.ts';
import { serveSite } from '../../runners/site/server.ts';
import type { SiteServerOptions } from '../../runners/site/server.ts';
import { serveTls } from '../../lib/rpc/tls-server.ts';
import { silent } from '../support/ledger-fixtures.ts';

const ends: (() => Promise<unknown> | void)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

interface Surroundings {
  readonly ledger: TlsMaterial;
  readonly revoked: RevocationList;
  readonly listen: Pick<SiteServerOptions, 'address' | 'port' | 'tls' | 'revoked' | 'logger'>;
}

async function surroundings(): Promise<Surroundings> {
  const dir = await mkdtemp(join(tmpdir(), 'novacron-site-client-'));
  ends.push(() => rm(dir, { recursive: true, force: true }));
  const nowMs = Date.now();
  await createAuthority({ dir, nowMs });
  const path = await createRevocationList({ dir, nowMs });
  const [site, ledger] = [
    await issueCertificate({ dir, identity: { role: 'site', name: 'a-1' }, addresses: [], nowMs }),
    await issueCertificate({ dir, identity: { role: 'ledger', name: 'main' }, addresses: [], nowMs }),
  ];
  const revoked = openRevocationList({ path, caPath: site.caPath });
  const listen = { address: '127.0.0.1', port: 0, tls: site, revoked, logger: silent };
  return { ledger, revoked, listen };
}

test('a machine that says nothing is left, and the next one is asked', async () => {
  const { ledger, revoked, listen } = await surroundings();
  // It stands still in the middle of its work: the connection is as good as ever.
  let heardCount = 0;
  const still = await serveTls({ ...listen, expected: [{ role: 'ledger' }],
    serve: (socket) => void socket.on('data', () => { heardCount += 1; }) });
  const asked: SiteEvent[] = [];
  const speaks = await serveSite({ ...listen, signatures: { sign: () => '' }, site: { name: 'a' as SiteName, ledger: null }, replica: {
    lapseOf: () => null, look: () => { throw new Error('nobody asks'); },
    ask: async (event) => {
      asked.push(event);
      return { sequence: 1, result: '{"accepted":true}' } as Awaited<ReturnType<SiteReplica['ask']>>;
    },
  } });
  const client = connectSite({ places: [still, speaks], tls: ledger, revoked, requestTimeoutMs: 300 });
  ends.push(() => speaks.close(), () => client.close());
  const event: SiteEvent = { kind: 'look', vms: [] };
  await expect(client.ask(event)).rejects.toMatchObject({ code: 'ownership/unreachable' });
  expect([heardCount, asked]).toEqual([1, []]);
  await still.close();
  expect((await client.ask(event)).verdict).toEqual({ accepted: true });
  expect(asked).toEqual([event]);
});

test('any number of questions at once is answered, for each waits for its own answer only', async () => {
  const { ledger, revoked, listen } = await surroundings();
  let [inWork, mostInWork] = [0, 0];
  let last = Promise.resolve();
  const speaks = await serveSite({ ...listen, signatures: { sign: () => '' }, site: { name: 'a' as SiteName, ledger: null }, replica: {
    lapseOf: () => null, look: () => { throw new Error('nobody asks'); },
    ask: async () => {
      inWork += 1;
      mostInWork = Math.max(mostInWork, inWork);
      await (last = last.then(() => sleep(5)));
      inWork -= 1;
      return { sequence: 1, result: '{"accepted":true}' } as Awaited<ReturnType<SiteReplica['ask']>>;
    },
  } });
  const client = connectSite({ places: [speaks], tls: ledger, revoked, requestTimeoutMs: 1_000 });
  ends.push(() => speaks.close(), () => client.close());
  const answers = await Promise.all(Array.from({ length: 400 }, () => client.ask({ kind: 'look', vms: [] })));
  expect(answers.every(({ verdict }) => verdict.accepted)).toBe(true);
  expect(mostInWork).toBe(pbftLimits.clientCountPerMember);
});
