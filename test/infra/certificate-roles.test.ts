/** What each role's certificate opens at a real ledger and at Temporal's TLS proxy. */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import type { Ledger } from '../../contracts/ownership.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import { connectLedger } from '../../client/ledger/client.ts';
import type { Identity, Role } from '../../contracts/identity.ts';
import { serveTlsFront } from '../../infra/temporal/tls-front.ts';
import { connectTls } from '../../lib/pki/tls.ts';
import { hostA, joinHost, must, servedLedger, silent, spec, vm, type ServedLedger } from '../support/ledger-fixtures.ts';

/** A new role does not compile until it is here; add it to SECURITY.md too. */
const rights: Record<Role, readonly string[]> = {
  operator: ['temporal', 'read', 'list', 'cordon', 'projects'],
  control: ['temporal', 'read', 'list', 'cordon', 'create', 'projects'],
  host: ['temporal', 'read', 'list'],
  codec: ['temporal'],
  lab: ['read', 'list'],
  site: ['read'],
  ledger: [],
  temporal: [],
  volume: [],
  web: [],
};
const roles = Object.keys(rights) as Role[];
const holder = (role: Role): Identity => ({ role, name: 'one' });
let served: ServedLedger;

beforeAll(async () => {
  served = await servedLedger(roles.map(holder));
  await must(served.as(holder('control')).propose([joinHost(hostA)]));
});
afterAll(() => served.close());

/** Fails unless the proxy turns to the server behind it. */
async function passProxy(role: Role): Promise<void> {
  const { revoked } = served;
  let hasPassed = false;
  const front = await serveTlsFront({
    listen: { address: '127.0.0.1', port: 0 }, tls: served.files(holder('temporal')), revoked, logger: silent,
    behind: (): Promise<Socket> => {
      hasPassed = true;
      return Promise.reject(new Error('this test has no server'));
    },
  });
  onTestFinished(() => front.close());
  const socket = await connectTls({
    host: '127.0.0.1', port: front.port, material: served.files(holder(role)), revoked, expected: [{ role: 'temporal' }] });
  await once(socket.resume(), 'close').catch(() => undefined);
  if (!hasPassed) throw new Error('refused');
}

it.each(roles)('gives each role its rights and no others: %s', async (role) => {
  const ledger = connectLedger({
    address: '127.0.0.1', port: served.server.port, tls: served.files(holder(role)), revoked: served.revoked,
    requestTimeoutMs: 3_000,
  });
  onTestFinished(() => ledger.close());
  const attempts = {
    temporal: passProxy(role),
    read: ledger.readVm(vm),
    list: ledger.listVms(),
    cordon: must(ledger.propose([{ kind: 'cordon-host', host: hostA, cordoned: false }])),
    create: must(ledger.propose([{ kind: 'create', vm, host: hostA, spec: spec() }])),
    projects: ledger.listProjects(),
  };
  const results = await Promise.allSettled(Object.values(attempts));
  expect(Object.keys(attempts).filter((_, index) => results[index]?.status === 'fulfilled')).toEqual(rights[role]);
});

it('lets a control worker read what pools need of projects, and change none of it', async () => {
  const control = served.as(holder('control')) as Ledger & LedgerKeeping;
  const refusal = [{ accepted: false, code: 'ownership/role' }];
  for (const of of ['template', 'project-network'] as const) {
    expect((await control.readRecords({ of })).records).toEqual([]);
    expect(await control.propose([{ kind: 'set-record', of, name: 'shop', value: {}, ifVersion: 0 }])).toMatchObject(refusal);
  }
  expect(await control.propose([{ kind: 'set-project', project: { name: 'shop', quota: {}, segments: [], templates: [] } }])).toMatchObject(refusal);
});
