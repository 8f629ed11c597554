/** Links between members over real sockets: garbage, and a peer that keeps another one busy. */
import { copyFile, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { TlsMaterial } from '../../lib/pki/certificates.ts';
import { createAuthority, issueCertificate } from '../../lib/pki/certificates.ts';
import { createRevocationList, openRevocationList, revokeCertificates } from '../../lib/pki/revocation.ts';
import { freePort } from '../../runners/free-port.ts';
import { GroupLinks } from '../../runners/group/group-links.ts';
import { silent } from '../support/ledger-fixtures.ts';

const address = '127.0.0.1';
const names = ['a', 'b', 'c'];
let dir: string;
let papers: readonly TlsMaterial[];
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), 'novacron-links-'));
  await createAuthority({ dir, nowMs: Date.now() });
  await createRevocationList({ dir, nowMs: Date.now() });
  papers = await Promise.all(names.map((name) => issueCertificate({
    dir, identity: { role: 'site', name }, addresses: [], nowMs: Date.now() })));
});
afterAll(() => rm(dir, { recursive: true, force: true }));

test('a wary member hears the others while one floods it, and ends a link that sends garbage', async () => {
  const ports = [await freePort(), await freePort(), await freePort()];
  const heard = [0, 0, 0];
  const open = (self: number, onFrame: (frame: Buffer, from: number) => void): Promise<GroupLinks> =>
    GroupLinks.open({
      peers: names.map((name, id) => ({ id, name, address, port: ports[id]! })).filter(({ id }) => id !== self),
      listen: { address, port: ports[self]! }, role: 'site', tls: papers[self]!, logger: silent, onFrame, isWary: true,
      revoked: openRevocationList({ path: join(dir, 'revoked.json'), caPath: papers[self]!.caPath }),
    });
  const links = await Promise.all([0, 1, 2].map((self) => open(self, (frame, from) => {
    if (self !== 0) return;
    if (frame.toString() === 'garbage') throw new Error('not our protocol');
    heard[from]! += 1;
    // Each frame of b costs as much as some signatures do.
    for (const endMs = performance.now() + (from === 1 ? 2 : 0); performance.now() < endMs;);
  })));
  const [, flooding, honest] = links as [GroupLinks, GroupLinks, GroupLinks];
  try {
    await expect.poll(() => {
      for (const one of [flooding, honest]) one.send(0, Buffer.from('hello'));
      return Math.min(heard[1]!, heard[2]!);
    }).toBeGreaterThan(0);
    const [fromB, fromC, startMs] = [heard[1]!, heard[2]!, performance.now()];
    for (let number = 0; number < 2_000; number += 1) flooding.send(0, Buffer.alloc(1_000));
    honest.send(0, Buffer.from('hello'));
    await expect.poll(() => heard[2], { interval: 10, timeout: 5_000 }).toBeGreaterThan(fromC);
    // It came before the flood was worked off, which takes four seconds.
    expect(heard[1]! - fromB).toBeLessThan(2_000);
    expect(performance.now() - startMs).toBeLessThan(3_000);
    honest.send(0, Buffer.from('garbage'));
    const before = heard[2]!;
    // The link is made again: what was said is no reason to hear nothing more.
    await expect.poll(() => {
      honest.send(0, Buffer.from('hello'));
      return heard[2];
    }, { timeout: 5_000 }).toBeGreaterThan(before);
  } finally {
    await Promise.all(links.map((one) => one.close()));
  }
});

test('a member hands its list of revoked certificates on; one of an earlier version goes on without', async () => {
  const ports = [await freePort(), await freePort(), await freePort()];
  const heard = new Set<string>();
  // The authority's own list at the first, copies elsewhere.
  const paths = names.map((name, id) => join(dir, id === 0 ? 'revoked.json' : `revoked-${name}.json`));
  for (const path of paths.slice(1)) await copyFile(paths[0]!, path);
  const lists = paths.map((path) => openRevocationList({ path, caPath: papers[0]!.caPath }));
  const links = await Promise.all(names.map((_, self) => GroupLinks.open({
    peers: names.map((name, id) => ({ id, name, address, port: ports[id]! })).filter(({ id }) => id !== self),
    listen: { address, port: ports[self]! }, role: 'site', tls: papers[self]!, logger: silent,
    revoked: lists[self]!, sharesRevocations: self !== 2, onFrame: (_frame, from) => void heard.add(`${from} to ${self}`),
  })));
  try {
    const { serial } = await issueCertificate({
      dir, identity: { role: 'host', name: 'h1' }, addresses: [], nowMs: Date.now() });
    await revokeCertificates({ dir, of: { serial }, reason: 'stolen', nowMs: Date.now() });
    await expect.poll(() => lists[1]!.isRevoked(serial), { timeout: 10_000 }).toBe(true);
    expect(lists[2]!.isRevoked(serial)).toBe(false);
    heard.clear();
    await expect.poll(() => {
      for (const [self, link] of links.entries()) {
        for (const id of [0, 1, 2]) if (id !== self) link.send(id, Buffer.from('hello'));
      }
      return heard.size;
    }).toBe(6);
  } finally {
    await Promise.all(links.map((one) => one.close()));
  }
});
