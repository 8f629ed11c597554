/** The gossip of host runners, with a real ledger that knows them, on real sockets and long paths. */
import { readFile } from 'node:fs/promises';
import { createPrivateKey } from 'node:crypto';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Registry } from 'prom-client';
import { afterEach, expect, test } from 'vitest';
import { hostName } from '../../contracts/identity.ts';
import type { HostName } from '../../contracts/identity.ts';
import { Random } from '../../lab/sim/random.ts';
import { revokeCertificates } from '../../lib/pki/revocation.ts';
import { quantile } from '../../lib/quantile.ts';
import { freePort } from '../../runners/free-port.ts';
import { MemoryAdmission } from '../../runners/host/vm/memory-admission.ts';
import type { HostContext } from '../../runners/host/host-context.ts';
import { HostGossip } from '../../runners/host/gossip/host-gossip.ts';
import { servePeerLinks } from '../../runners/host/migration/peer-link.ts';
import { openBadPath } from '../support/bad-path.ts';
import { asHost, facts, hostKey, must, servedLedger, silent } from '../support/ledger-fixtures.ts';
import type { ServedLedger } from '../support/ledger-fixtures.ts';

const seed = Math.floor(Math.random() * 2 ** 32);
console.log(`host-gossip.test.ts: seed ${seed}`);
const random = new Random(seed);
const address = '127.0.0.1';
const names = ['h1', 'h2', 'h3', 'h4', 'h5'].map(hostName);
let ledger: ServedLedger;
const open: (() => Promise<void> | void)[] = [];
afterEach(async () => {
  for (const close of open.splice(0)) await close();
  await ledger.close();
});

/** What of a host runner takes part in the gossip; the others reach it by a path of 150 ms and back. */
async function start(name: HostName): Promise<{ readonly gossip: HostGossip; readonly registry: Registry }> {
  const registry = new Registry();
  const gossip = new HostGossip();
  const { files, revoked } = ledger;
  const tls = files(asHost(name));
  const peers = await servePeerLinks({
    address, port: await freePort(), log: silent, tls: { material: tls, revoked }, sides: [gossip],
    greet: () => ({ code: 'link/refused', detail: 'no moves here' }),
  });
  const path = await openBadPath(peers.port, { random, delayMs: 75, jitterMs: 30, lost: 0.05, repeated: 0.02 });
  const own = { ...facts(name), migrationAddress: address, features: ['gossip'] };
  const seat = ledger.as(asHost(name));
  await must(seat.propose([{ kind: 'join-host', facts: { ...own, peerPort: path.port },
    publicKeyPem: hostKey(name).publicKeyPem }]));
  await gossip.start({
    config: { peer: { address }, tls } as unknown as HostContext['config'],
    facts: { ...own, peerPort: peers.port },
    memory: new MemoryAdmission({ name, memoryDir: tmpdir(), memoryOvercommit: 1 },
      { heldBytes: async () => ({ memory: 0 }), makeRoom: async () => undefined }),
    host: name, ledger: seat, revoked, log: silent,
    signingKey: createPrivateKey(await readFile(tls.keyPath)),
  }, registry);
  open.push(() => gossip.close(), () => peers.close(), path.close);
  return { gossip, registry };
}
async function figure(registry: Registry, name: string, label: string): Promise<number | null> {
  const { values = [] } = await registry.getSingleMetric(name)?.get() ?? {};
  return values.find(({ labels }) => Object.values(labels).includes(label))?.value ?? null;
}

test('over a bad WAN hosts find each other by the list of the ledger, and know of each what it said just now', async () => {
  ledger = await servedLedger(names.map(asHost));
  const hosts: Awaited<ReturnType<typeof start>>[] = [];
  for (const name of names) hosts.push(await start(name));
  const heard = () => hosts.flatMap(({ gossip }) => gossip.heard());
  const isKnown = (): boolean => heard().length === names.length * (names.length - 1)
    && heard().every(({ isUp, room }) => isUp && room !== null);
  await expect.poll(isKnown, { timeout: 60_000 }).toBe(true);
  const ages: number[] = [];
  const before = process.cpuUsage();
  const startedAtMs = performance.now();
  for (let look = 0; look < 200; look += 1) {
    ages.push(...heard().map(({ room }) => room?.ageMs ?? Infinity));
    await sleep(100);
  }
  const { user, system } = process.cpuUsage(before);
  const [median, p99, worst] = [0.5, 0.99, 1].map((part) => (ages.length === 0 ? Infinity : quantile(ages, part)));
  process.stdout.write(`what hosts know of each other's room is ${median} ms old, P99 ${p99}, at worst ${worst}; `
    + `${((user + system) / 10 / (performance.now() - startedAtMs) / names.length).toFixed(2)} % of a core a host\n`);
  expect(p99).toBeLessThan(5_000);
  expect(worst).toBeLessThan(30_000);
  for (const { registry } of hosts) {
    expect(await figure(registry, 'novacron_gossip_hosts', 'up')).toBe(names.length - 1);
    expect(await figure(registry, 'novacron_gossip_age_seconds', 'oldest')).toBeLessThan(30);
  }
  // The last one's certificate was stolen: it is heard no longer here than anywhere else.
  const stolen = names.at(-1)!;
  const revokedAtMs = performance.now();
  await revokeCertificates({
    dir: join(ledger.dir, 'ca'), of: { identity: `host/${stolen}` }, reason: 'stolen', nowMs: Date.now() });
  const hearsIt = () => hosts.slice(0, -1).some(({ gossip }) => gossip.heard().some(({ host }) => host === stolen));
  await expect.poll(hearsIt, { timeout: 20_000 }).toBe(false);
  expect(performance.now() - revokedAtMs).toBeLessThan(10_000);
}, 120_000);
